import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.nio.charset.StandardCharsets;
import java.util.concurrent.TimeUnit;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.framework.recipes.nodes.PersistentTtlNode;
import org.apache.curator.retry.ExponentialBackoffRetry;
import org.apache.zookeeper.CreateMode;
import org.apache.zookeeper.data.Stat;

/**
 * Curator's PersistentTtlNode through an outage that is longer than its TTL, with the default
 * settings of Curator and of the members.
 *
 * <p>The argument is a connect string. The program prints "kill" and "back", and each time continues
 * after the next line of input, when the quorum must be down or restarted.
 */
final class TtlOutage {
    private static final long TTL_MS = 4_000;
    private static final String HELD = "/held";
    private static final String TOUCHED = HELD + "/" + PersistentTtlNode.DEFAULT_CHILD_NODE_NAME;
    private static final String ABANDONED = "/abandoned";
    private static final BufferedReader IN =
        new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));

    private TtlOutage() {}

    public static void main(String[] args) throws Exception {
        Cases cases = new Cases();
        cases.run("PersistentTtlNode through an outage", () -> run(args[0]));
        cases.end();
    }

    private static void run(String hosts) throws Exception {
        CuratorFramework client = CuratorFrameworkFactory.newClient(hosts, new ExponentialBackoffRetry(1000, 3));
        client.start();
        PersistentTtlNode node = new PersistentTtlNode(client, HELD, TTL_MS, new byte[0]);
        node.start();
        Cases.check(node.waitForInitialCreate(1, TimeUnit.MINUTES), "the node was not created");
        Cases.until("the node has its TTL child", () -> client.checkExists().forPath(TOUCHED) != null);
        Stat before = client.checkExists().forPath(TOUCHED);
        client.create().withTtl(TTL_MS).withMode(CreateMode.PERSISTENT_WITH_TTL).forPath(ABANDONED);

        request("kill");
        Thread.sleep(3 * TTL_MS);
        request("back");
        Cases.check(client.blockUntilConnected(1, TimeUnit.MINUTES), "the client did not reconnect");
        Cases.check(client.checkExists().forPath(ABANDONED) != null, "expiry did not pause after the outage");

        Cases.until("expiry resumes", () -> client.checkExists().forPath(ABANDONED) == null);
        Stat after = client.checkExists().forPath(TOUCHED);
        Cases.check(after != null, "the TTL child was deleted");
        Cases.same(before.getCzxid(), after.getCzxid(), "the czxid of the TTL child");
        node.close();
        Cases.until("the closed node's child expires", () -> client.checkExists().forPath(TOUCHED) == null);
        client.close();
    }

    private static void request(String action) throws IOException {
        System.out.println(action);
        System.out.flush();
        IN.readLine();
    }
}
