import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.TimeUnit;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.framework.recipes.nodes.PersistentNode;
import org.apache.curator.framework.state.ConnectionState;
import org.apache.curator.retry.ExponentialBackoffRetry;
import org.apache.zookeeper.CreateMode;

/**
 * Holds ephemeral znodes with Curator's PersistentNode, each in a session of its own.
 *
 * <p>It is told and says the same as e2e/registrar/main.go.
 */
final class Registrar {
    private Registrar() {}

    public static void main(String[] args) throws Exception {
        int sessionMs = Integer.parseInt(args[3]) * 1000;
        List<AutoCloseable> open = new ArrayList<>();
        List<PersistentNode> nodes = new ArrayList<>();
        for (int i = 0; i < Integer.parseInt(args[2]); i++) {
            String path = args[1] + i;
            CuratorFramework curator = CuratorFrameworkFactory.builder()
                .connectString(args[0])
                .sessionTimeoutMs(sessionMs)
                .retryPolicy(new ExponentialBackoffRetry(1000, 3))
                .build();
            curator.getConnectionStateListenable().addListener((c, state) -> {
                if (state == ConnectionState.LOST) {
                    System.out.println("ended " + path);
                }
            });
            curator.start();
            open.add(curator);
            PersistentNode node =
                new PersistentNode(curator, CreateMode.EPHEMERAL, false, path, new byte[0]);
            node.start();
            nodes.add(node);
        }
        for (PersistentNode node : nodes) {
            Cases.check(node.waitForInitialCreate(1, TimeUnit.MINUTES), "a znode is not there");
        }
        System.out.println("registered");
        while (System.in.read() >= 0) {
            // until the end
        }
        for (AutoCloseable c : open) {
            c.close();
        }
    }
}
