import java.util.concurrent.atomic.AtomicBoolean;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.framework.recipes.locks.InterProcessMutex;
import org.apache.curator.framework.state.ConnectionState;
import org.apache.curator.retry.ExponentialBackoffRetry;
import org.apache.zookeeper.CreateMode;
import org.apache.zookeeper.KeeperException;

/** Writes and contends for locks with Curator until it is killed. See migration_test.go for the output. */
final class Load {
    private interface Step {
        void run(long n) throws Exception;
    }

    private static CuratorFramework connect(String hosts, String parents) throws Exception {
        CuratorFrameworkFactory.Builder builder = CuratorFrameworkFactory.builder().connectString(hosts)
            .retryPolicy(new ExponentialBackoffRetry(1000, 3));
        CuratorFramework client = (parents.equals("containers") ? builder : builder.dontUseContainerParents()).build();
        client.getConnectionStateListenable().addListener((c, state) -> {
            if (state == ConnectionState.LOST) {
                System.out.println("lost");
            }
        });
        client.start();
        client.blockUntilConnected();
        return client;
    }

    private static void repeat(Step step) {
        new Thread(() -> {
            for (long n = 0; ; n++) {
                try {
                    Thread.sleep(20);
                    step.run(n);
                } catch (KeeperException e) {
                    System.err.println(e); // nothing was acknowledged
                } catch (Exception e) {
                    throw new IllegalStateException(e);
                }
            }
        }).start();
    }

    private static void contend(CuratorFramework client, AtomicBoolean inside) {
        InterProcessMutex lock = new InterProcessMutex(client, "/curator-lock");
        repeat(n -> {
            lock.acquire();
            System.out.println(inside.getAndSet(true) ? "violation" : "locked");
            Thread.sleep(20);
            inside.set(false);
            lock.release();
        });
    }

    public static void main(String[] args) throws Exception {
        CuratorFramework first = connect(args[0], args[1]), second = connect(args[0], args[1]);
        first.create().forPath("/curator");
        new InterProcessMutex(first, "/curator-held").acquire();
        repeat(n -> {
            new InterProcessMutex(second, "/curator-held").acquire();
            System.out.println("violation");
        });
        AtomicBoolean inside = new AtomicBoolean();
        contend(first, inside);
        contend(second, inside);
        repeat(n -> System.out.println(
            "acked " + first.create().withMode(CreateMode.PERSISTENT_SEQUENTIAL).forPath("/curator/" + n + "-")));
    }
}
