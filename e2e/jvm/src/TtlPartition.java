import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.nio.charset.StandardCharsets;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.TimeUnit;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.framework.recipes.nodes.PersistentTtlNode;
import org.apache.curator.retry.ExponentialBackoffRetry;

/**
 * Curator's PersistentTtlNode on an eventual route, with one on each side of a partition that lasts
 * until each side has deleted the other's TTL child.
 *
 * <p>The arguments are the addresses of three members. The program prints "part" and "join", and
 * each time continues after the next line of input, when the last member must be partitioned from
 * the others or connected again.
 */
final class TtlPartition {
    private static final long TTL_MS = 4_000;
    private static final String MAJORITY = "/services/workers/majority";
    private static final String MINORITY = "/services/workers/minority";
    private static final String CHILD = "/" + PersistentTtlNode.DEFAULT_CHILD_NODE_NAME;
    private static final BufferedReader IN =
        new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));

    private TtlPartition() {}

    public static void main(String[] args) throws Exception {
        Cases cases = new Cases();
        cases.run("PersistentTtlNode across a partition", () -> run(args));
        cases.end();
    }

    private static void run(String[] members) throws Exception {
        List<CuratorFramework> clients = new ArrayList<>();
        for (String member : members) {
            // Curator would otherwise learn the other members' addresses, and switch to them.
            CuratorFramework client = CuratorFrameworkFactory.builder().connectString(member)
                .retryPolicy(new ExponentialBackoffRetry(1000, 3)).ensembleTracker(false).build();
            client.start();
            clients.add(client);
        }
        CuratorFramework majority = clients.get(0);
        CuratorFramework minority = clients.get(2);
        List<PersistentTtlNode> nodes = List.of(start(majority, MAJORITY), start(minority, MINORITY));
        awaitBothNodes(clients);

        request("part");
        Cases.until("the minority deletes the other child", () -> !exists(minority, MAJORITY + CHILD));
        Cases.until("the majority deletes the other container", () -> !exists(majority, MINORITY));
        Thread.sleep(TTL_MS);
        checkData(minority, MAJORITY);
        request("join");
        awaitBothNodes(clients);

        for (PersistentTtlNode node : nodes) {
            node.close();
        }
        for (CuratorFramework client : clients) {
            Cases.until("the closed nodes expire", () -> !exists(client, MAJORITY) && !exists(client, MINORITY));
            client.close();
        }
    }

    /** Starts a node whose data is its path. */
    private static PersistentTtlNode start(CuratorFramework client, String path) throws Exception {
        PersistentTtlNode node = new PersistentTtlNode(client, path, TTL_MS, path.getBytes(StandardCharsets.UTF_8));
        node.start();
        Cases.check(node.waitForInitialCreate(1, TimeUnit.MINUTES), "the node was not created");
        return node;
    }

    private static void awaitBothNodes(List<CuratorFramework> clients) throws Exception {
        for (CuratorFramework client : clients) {
            for (String path : List.of(MAJORITY, MINORITY)) {
                Cases.until(path + " has its child and data",
                    () -> exists(client, path + CHILD) && client.getData().forPath(path).length > 0);
                checkData(client, path);
            }
        }
    }

    private static void checkData(CuratorFramework client, String path) throws Exception {
        Cases.same(path, new String(client.getData().forPath(path), StandardCharsets.UTF_8), "the data of " + path);
    }

    private static boolean exists(CuratorFramework client, String path) throws Exception {
        return client.checkExists().forPath(path) != null;
    }

    private static void request(String action) throws IOException {
        System.out.println(action);
        System.out.flush();
        IN.readLine();
    }
}
