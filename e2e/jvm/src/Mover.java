import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.nio.charset.StandardCharsets;
import java.util.List;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.TimeUnit;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.framework.recipes.cache.CuratorCache;
import org.apache.curator.framework.recipes.locks.InterProcessMutex;
import org.apache.curator.retry.RetryNTimes;
import org.apache.zookeeper.CreateMode;
import org.apache.zookeeper.KeeperException;
import org.apache.zookeeper.Watcher;

/**
 * A Curator application that needs locks and transactions below /services/app.
 *
 * <p>The arguments are two connect strings. It prints "refused", and continues after the next line
 * of input, when the directory must be on a strong route.
 */
final class Mover {
    private static final String APP = "/services/app";
    private static final String LOCK = APP + "/locks/job";
    private static final String CONFIG = APP + "/config";
    private static final String INSTANCE = APP + "/instances/one";

    private Mover() {}

    public static void main(String[] args) throws Exception {
        Cases cases = new Cases();
        cases.run("move to the strong tier", () -> run(connect(args[0]), connect(args[1])));
        cases.end();
    }

    private static void run(CuratorFramework one, CuratorFramework two) throws Exception {
        one.create().creatingParentsIfNeeded().forPath(CONFIG, bytes("old"));
        one.create().creatingParentsIfNeeded().withMode(CreateMode.EPHEMERAL).forPath(INSTANCE);
        List<Long> sessions = List.of(session(one), session(two));
        CuratorCache cache = CuratorCache.build(one, APP);
        cache.start();
        Cases.until("the registration is visible", () -> two.checkExists().forPath(INSTANCE) != null);
        List<Watcher.Event.EventType> events = new CopyOnWriteArrayList<>();
        two.getData().usingWatcher((Watcher) e -> events.add(e.getType())).forPath(CONFIG);
        InterProcessMutex first = new InterProcessMutex(one, LOCK);
        InterProcessMutex second = new InterProcessMutex(two, LOCK);
        expectRefusal("the lock", first::acquire);
        expectRefusal("the transaction", () -> transact(one));
        System.out.println("refused");
        new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8)).readLine();

        Cases.same("old", text(two.getData().forPath(CONFIG)), "the data");
        Cases.check(first.acquire(1, TimeUnit.MINUTES), "the free lock was not granted");
        Cases.check(!second.acquire(1, TimeUnit.SECONDS), "the lock was granted twice");
        transact(one);
        first.release();
        Cases.check(second.acquire(1, TimeUnit.MINUTES), "the released lock was not granted");
        Cases.until("the cache has the change",
            () -> cache.get(CONFIG).map(c -> text(c.getData())).orElse("").equals("new"));
        Cases.until("the watch fires", () -> events.contains(Watcher.Event.EventType.NodeDataChanged));
        Cases.same(sessions, List.of(session(one), session(two)), "the list of sessions");
        Cases.same(sessions.get(0), two.checkExists().forPath(INSTANCE).getEphemeralOwner(), "the owner");
        one.close();
        Cases.same(null, two.checkExists().forPath(INSTANCE), "the closed session's znode");
    }

    private static void transact(CuratorFramework client) throws Exception {
        client.transaction().forOperations(
            client.transactionOp().setData().withVersion(0).forPath(CONFIG, bytes("new")),
            client.transactionOp().create().forPath(APP + "/audit"));
    }

    private static void expectRefusal(String request, Cases.Body body) throws Exception {
        try {
            body.run();
        } catch (KeeperException e) {
            System.out.println(request + " failed with " + e.code());
            return;
        }
        throw new AssertionError(request + " succeeded on an eventual route");
    }

    private static CuratorFramework connect(String hosts) {
        CuratorFramework client = CuratorFrameworkFactory.builder().connectString(hosts)
            .ensembleTracker(false).retryPolicy(new RetryNTimes(20, 200)).build();
        client.start();
        return client;
    }

    private static long session(CuratorFramework client) throws Exception {
        client.blockUntilConnected();
        return client.getZookeeperClient().getZooKeeper().getSessionId();
    }

    private static byte[] bytes(String text) {
        return text.getBytes(StandardCharsets.UTF_8);
    }

    private static String text(byte[] data) {
        return new String(data, StandardCharsets.UTF_8);
    }
}
