import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.util.Arrays;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;
import java.util.stream.Collectors;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.framework.recipes.cache.CuratorCache;
import org.apache.curator.framework.recipes.locks.InterProcessMutex;
import org.apache.curator.retry.ExponentialBackoffRetry;
import org.apache.zookeeper.CreateMode;
import org.apache.zookeeper.KeeperException;
import org.apache.zookeeper.ZooKeeper;
import org.apache.zookeeper.data.ACL;
import org.apache.zookeeper.data.Id;
import org.apache.zookeeper.data.Stat;

/**
 * The black-box suite's driver for Curator. See ../doc.go for the protocol.
 *
 * <p>Arguments: hosts, session timeout in milliseconds, USER:PASSWORD or empty, znodes to cache.
 */
public final class CuratorDriver {
  private static final int ACQUIRE_SECONDS = 8;
  private static final int ALL_PERMISSIONS = 31;

  private final CuratorFramework data;
  private final Map<String, CuratorFramework> lockSessions;
  private final Map<String, CuratorCache> caches = new HashMap<>();
  private final Map<String, Mutex> locks = new ConcurrentHashMap<>();

  /** A mutex with its own thread, because Curator ties ownership to the acquiring thread. */
  private static final class Mutex extends InterProcessMutex {
    private final ExecutorService thread = Executors.newSingleThreadExecutor();
    private final CuratorFramework client;
    private volatile long session;

    Mutex(CuratorFramework client, String path) {
      super(client, path);
      this.client = client;
    }

    long acquireToken() throws Exception {
      return thread.submit(() -> {
        if (!acquire(ACQUIRE_SECONDS, TimeUnit.SECONDS)) {
          throw new TimeoutException();
        }
        Stat stat = new Stat();
        client.getData().storingStatIn(stat).forPath(getLockPath());
        session = stat.getEphemeralOwner();
        return stat.getCzxid();
      }).get();
    }

    void dispose() {
      thread.submit(() -> {
        if (isOwnedByCurrentThread()) {
          release();
        }
        return null;
      });
      thread.shutdown();
    }
  }

  private CuratorDriver(String[] args) {
    data = connect(args);
    lockSessions = Map.of("idle", connect(args), "busy", connect(args));
    CuratorFramework watching = connect(args);
    for (String root : List.of(args).subList(3, args.length)) {
      CuratorCache cache = CuratorCache.build(watching, root);
      cache.start();
      caches.put(root, cache);
    }
  }

  private static CuratorFramework connect(String[] args) {
    int timeout = Integer.parseInt(args[1]);
    CuratorFrameworkFactory.Builder builder = CuratorFrameworkFactory.builder()
        .connectString(args[0])
        .sessionTimeoutMs(timeout)
        .retryPolicy(new ExponentialBackoffRetry(1000, 3));
    if (!args[2].isEmpty()) {
      builder.authorization("digest", args[2].getBytes(UTF_8));
    }
    CuratorFramework client = builder.build();
    client.start();
    return client;
  }

  private void serve(String[] request) {
    String response;
    try {
      response = execute(request[1], List.of(request).subList(2, request.length));
    } catch (KeeperException.BadVersionException
        | KeeperException.NoNodeException
        | KeeperException.NodeExistsException e) {
      response = "failed " + e.code();
    } catch (Exception e) {
      response = "unknown " + e.toString().replace('\n', ' ');
    }
    System.out.println(request[0] + " " + response);
  }

  private String execute(String op, List<String> args) throws Exception {
    // Data requests bypass Curator's retry loop, which would apply a write more than once.
    ZooKeeper zk = data.getZookeeperClient().getZooKeeper();
    switch (op) {
      case "get":
        return "ok " + get(zk, args.get(0));
      case "set":
        int version = Integer.parseInt(args.get(2));
        return "ok " + zk.setData(args.get(0), args.get(1).getBytes(UTF_8), version).getVersion();
      case "create":
        return "ok " + create(zk, args.get(0), args.get(1), args.get(2));
      case "delete":
        zk.delete(args.get(0), -1);
        return "ok";
      case "list":
        return "ok " + String.join(" ", zk.getChildren(args.get(0), false));
      case "cache":
        return "ok " + snapshot(args.get(0));
      case "acquire":
        Mutex mutex = new Mutex(lockSessions.get(args.get(2)), args.get(1));
        locks.put(args.get(0), mutex);
        return "ok " + mutex.acquireToken();
      case "holds":
        return holds(locks.get(args.get(0))) ? "ok" : "failed session expired";
      case "release":
        locks.remove(args.get(0)).dispose();
        return "ok";
      case "reconnect":
        zk.getTestable().closeSocket();
        return "ok";
      default:
        throw new IllegalArgumentException("unknown operation " + op);
    }
  }

  private static String get(ZooKeeper zk, String path) throws Exception {
    try {
      Stat stat = new Stat();
      return new String(zk.getData(path, false, stat), UTF_8) + " " + stat.getVersion();
    } catch (KeeperException.NoNodeException e) {
      return "missing -1";
    }
  }

  private static String create(ZooKeeper zk, String path, String value, String mode)
      throws Exception {
    Id id = mode.equals("protected") ? new Id("auth", "") : new Id("world", "anyone");
    return zk.create(path, value.getBytes(UTF_8), Arrays.asList(new ACL(ALL_PERMISSIONS, id)),
        mode.equals("sequential") ? CreateMode.PERSISTENT_SEQUENTIAL : CreateMode.PERSISTENT);
  }

  private String snapshot(String root) {
    return caches.get(root).stream()
        .filter(node -> !node.getPath().equals(root))
        .map(node ->
            node.getPath().substring(root.length() + 1) + "=" + new String(node.getData(), UTF_8))
        .collect(Collectors.joining(" "));
  }

  private static boolean holds(Mutex mutex) throws Exception {
    ZooKeeper zk = mutex.client.getZookeeperClient().getZooKeeper();
    zk.getData("/config/heartbeat", false, null);
    return zk.getSessionId() == mutex.session;
  }

  public static void main(String[] args) throws Exception {
    CuratorDriver driver = new CuratorDriver(args);
    ExecutorService workers = Executors.newCachedThreadPool();
    new BufferedReader(new InputStreamReader(System.in, UTF_8)).lines()
        .forEach(line -> workers.execute(() -> driver.serve(line.split(" "))));
    System.exit(0);
  }
}
