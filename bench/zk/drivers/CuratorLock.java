import java.io.BufferedReader;
import java.io.InputStreamReader;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.framework.recipes.locks.InterProcessMutex;
import org.apache.curator.retry.ExponentialBackoffRetry;

/** The driver of Curator's InterProcessMutex. See ../library.go for the protocol. */
final class CuratorLock {
    public static void main(String[] args) throws Exception {
        // Without the ensemble tracker, the client stays at the given server.
        try (CuratorFramework client = CuratorFrameworkFactory.builder().connectString(args[0])
                .ensembleTracker(false).retryPolicy(new ExponentialBackoffRetry(1000, 3)).build()) {
            client.start();
            InterProcessMutex lock = new InterProcessMutex(client, args[1]);
            BufferedReader requests = new BufferedReader(new InputStreamReader(System.in));
            while (requests.readLine() != null) {
                long began = System.nanoTime();
                lock.acquire();
                long took = System.nanoTime() - began;
                lock.release();
                System.out.println(took);
            }
        }
    }
}
