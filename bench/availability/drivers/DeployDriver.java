import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.util.Collection;
import java.util.List;
import java.util.Map;
import java.util.concurrent.Callable;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.stream.Collectors;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.framework.recipes.leader.LeaderLatch;
import org.apache.curator.framework.state.ConnectionState;
import org.apache.curator.retry.ExponentialBackoffRetry;
import org.apache.curator.x.discovery.ServiceCache;
import org.apache.curator.x.discovery.ServiceDiscovery;
import org.apache.curator.x.discovery.ServiceDiscoveryBuilder;
import org.apache.curator.x.discovery.ServiceInstance;
import org.apache.curator.x.discovery.ServiceType;
import org.apache.zookeeper.KeeperException;

/** The rolling deploy's driver for Curator. See ../driver.go for the protocol. */
public final class DeployDriver {
  private record Caller(String service, ServiceDiscovery<Void> discovery) {}

  private final Map<String, Caller> callers = new ConcurrentHashMap<>();
  private final List<Callable<Void>> shutdowns = new CopyOnWriteArrayList<>();

  private static void report(String... words) {
    System.out.println(String.join(" ", words));
  }

  private static String joinIds(Collection<ServiceInstance<Void>> instances) {
    return instances.stream().map(ServiceInstance::getId).sorted().collect(Collectors.joining(" "));
  }

  private static CuratorFramework connect(String name, String hosts) throws InterruptedException {
    Thread.currentThread().setName(name); // ZooKeeper's threads inherit the name for their logs
    // Curator has no default retry policy. Its manual starts with this one.
    CuratorFramework client =
        CuratorFrameworkFactory.newClient(hosts, new ExponentialBackoffRetry(1000, 3));
    client.getConnectionStateListenable().addListener((c, state) ->
        report(state == ConnectionState.LOST ? "lost" : "state", name, state.name()));
    client.start();
    client.blockUntilConnected();
    return client;
  }

  private static ServiceDiscovery<Void> startDiscovery(CuratorFramework client) throws Exception {
    ServiceDiscovery<Void> discovery =
        ServiceDiscoveryBuilder.builder(Void.class).client(client).basePath("/services").build();
    discovery.start();
    return discovery;
  }

  private void startInstance(String name, String service, String hosts, boolean candidate)
      throws Exception {
    CuratorFramework client = connect(name, hosts);
    ServiceDiscovery<Void> discovery = startDiscovery(client);
    shutdowns.add(() -> {
      discovery.close();
      client.close();
      return null;
    });
    while (true) {
      try {
        discovery.registerService(new ServiceInstance<>(
            service, name, "127.0.0.1", 80, null, null, 0, ServiceType.DYNAMIC, null, true));
        break;
      } catch (KeeperException e) {
        report("error", name, e.toString());
        Thread.sleep(1000);
      }
    }
    report("registered", name);
    if (candidate) {
      new LeaderLatch(client, "/locks/" + service).start();
    }
  }

  private void runCaller(String name, String service, String hosts) throws Exception {
    ServiceDiscovery<Void> discovery = startDiscovery(connect(name, hosts));
    ServiceCache<Void> cache = discovery.serviceCacheBuilder().name(service).build();
    cache.start();
    callers.put(name, new Caller(service, discovery));
    for (String reported = ""; ; Thread.sleep(250)) {
      String ids = joinIds(cache.getInstances());
      if (!ids.equals(reported)) {
        report("cache", name, ids);
        reported = ids;
      }
    }
  }

  private void execute(String[] command) {
    String name = command[1];
    Caller caller = callers.get(name);
    try {
      switch (command[0]) {
        case "instance" -> startInstance(name, command[2], command[3], false);
        case "candidate" -> startInstance(name, command[2], command[3], true);
        case "caller" -> runCaller(name, command[2], command[3]);
        case "lookup" -> {
          caller.discovery.queryForInstances(caller.service);
          report("lookup", name);
        }
        default -> throw new IllegalArgumentException("unknown command " + command[0]);
      }
    } catch (Exception e) {
      report("error", name, e.toString().replace('\n', ' '));
    }
  }

  public static void main(String[] args) throws InterruptedException {
    DeployDriver driver = new DeployDriver();
    ExecutorService workers = Executors.newCachedThreadPool();
    new BufferedReader(new InputStreamReader(System.in, UTF_8)).lines()
        .forEach(line -> workers.execute(() -> driver.execute(line.split(" "))));
    workers.invokeAll(driver.shutdowns);
    System.exit(0);
  }
}
