import java.util.concurrent.TimeUnit;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.framework.recipes.locks.InterProcessMutex;
import org.apache.curator.retry.RetryOneTime;

/** Usage: SecuredLock ADDRESS PATH. Holds a lock, with Curator's default ACL, until it is killed. */
public class SecuredLock {
    public static void main(String[] args) throws Exception {
        CuratorFramework client = CuratorFrameworkFactory.newClient(args[0], new RetryOneTime(100));
        client.start();
        Runtime.getRuntime().addShutdownHook(new Thread(client::close));
        if (new InterProcessMutex(client, args[1]).acquire(1, TimeUnit.MINUTES)) {
            System.out.println("holding the lock");
            Thread.currentThread().join();
        }
    }
}
