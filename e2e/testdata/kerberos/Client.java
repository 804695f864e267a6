import java.util.concurrent.CompletableFuture;
import org.apache.zookeeper.CreateMode;
import org.apache.zookeeper.KeeperException;
import org.apache.zookeeper.Watcher.Event.KeeperState;
import org.apache.zookeeper.ZooDefs;
import org.apache.zookeeper.ZooKeeper;

/** Authenticates at each address, and prints one line with the ACL of a new private znode. */
public class Client {
  public static void main(String[] addresses) throws Exception {
    for (String address : addresses) {
      CompletableFuture<KeeperState> login = new CompletableFuture<>();
      ZooKeeper zk = new ZooKeeper(address, 10_000, event -> {
        KeeperState state = event.getState();
        if (state != KeeperState.SyncConnected) {
          login.complete(state);
        }
      });
      String result = "rejected";
      if (login.get() == KeeperState.SaslAuthenticated) {
        String path = zk.create(
            "/java", new byte[0], ZooDefs.Ids.CREATOR_ALL_ACL, CreateMode.PERSISTENT_SEQUENTIAL);
        var owner = zk.getACL(path, null).get(0).getId();
        result = owner.getScheme() + ":" + owner.getId();
        for (String name : new String[] {"hbase", "alice"}) {
          try {
            zk.getData("/" + name, false, null);
            result += " " + name;
          } catch (KeeperException.NoAuthException denied) {
            result += " denied";
          }
        }
      }
      System.out.println(result);
      zk.close();
    }
  }
}
