import com.netflix.appinfo.ApplicationInfoManager;
import com.netflix.appinfo.DataCenterInfo;
import com.netflix.appinfo.InstanceInfo;
import com.netflix.appinfo.LeaseInfo;
import com.netflix.appinfo.MyDataCenterInfo;
import com.netflix.appinfo.providers.VipAddressResolver;
import com.netflix.discovery.DiscoveryClient;
import com.netflix.discovery.EurekaClientConfig;
import com.netflix.discovery.shared.Application;
import com.netflix.discovery.shared.resolver.DefaultEndpoint;
import com.netflix.discovery.shared.resolver.EurekaEndpoint;
import com.netflix.discovery.shared.transport.EurekaHttpClient;
import com.netflix.discovery.shared.transport.EurekaHttpResponse;
import com.netflix.discovery.shared.transport.TransportClientFactory;
import com.netflix.discovery.shared.transport.jersey.TransportClientFactories;
import com.netflix.discovery.shared.transport.jersey3.Jersey3TransportClientFactories;
import java.util.Collection;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import javax.net.ssl.HostnameVerifier;
import javax.net.ssl.SSLContext;
import org.springframework.cloud.netflix.eureka.EurekaClientConfigBean;

/** Eureka with its Java client, which asks for changes again and again. */
final class Eureka extends Driver {
    /** Longer than the benchmark: nobody renews the leases. */
    private static final int LEASE_SECONDS = 3600;

    /** Longer than the first requests of all programs take on a small machine. */
    private static final int READ_TIMEOUT_SECONDS = 60;

    /** More than there are callers and programs. */
    private static final int MANY_CONNECTIONS = 1000;

    /** Servers tell each other of registrations after half a second, and callers then ask them. */
    private static final long SETTLE_MS = 3_000;

    private static final InstanceInfo NOBODY = of(new Instance("nobody", 0, 1));

    private final String[] servers;
    private final int interval;
    private final TransportClientFactory transport;

    private Eureka(String[] servers, int interval) {
        super(servers.length);
        this.servers = servers;
        this.interval = interval;
        transport = Jersey3TransportClientFactories.getInstance()
            .newTransportClientFactory(config(0), List.of(), NOBODY);
    }

    /** Its arguments are the servers' URLs, and how often callers ask, in seconds. */
    public static void main(String[] args) throws Exception {
        new Eureka(args[0].split(","), Integer.parseInt(args[1])).run();
    }

    private EurekaClientConfigBean config(int server) {
        EurekaClientConfigBean config = new EurekaClientConfigBean();
        config.setServiceUrl(Map.of("defaultZone", servers[server]));
        config.setRegisterWithEureka(false);
        config.setRegistryFetchIntervalSeconds(interval);
        config.setEurekaServerReadTimeoutSeconds(READ_TIMEOUT_SECONDS);
        config.setEurekaServerTotalConnections(MANY_CONNECTIONS);
        config.setEurekaServerTotalConnectionsPerHost(MANY_CONNECTIONS);
        return config;
    }

    /**
     * Has all callers share what a program has once. Else they take so long to start on a small
     * machine that each request ends by its timeout, which is the interval.
     */
    private final class Shared implements TransportClientFactories<Void>, TransportClientFactory {
        @Override
        public TransportClientFactory newTransportClientFactory(
                EurekaClientConfig config, Collection<Void> filters, InstanceInfo self) {
            return this;
        }

        @Override
        public TransportClientFactory newTransportClientFactory(
                EurekaClientConfig config, Collection<Void> filters, InstanceInfo self,
                Optional<SSLContext> context, Optional<HostnameVerifier> verifier) {
            return this;
        }

        @Override
        public EurekaHttpClient newClient(EurekaEndpoint server) {
            return transport.newClient(server);
        }

        @Override
        public void shutdown() {
            // others go on with it
        }
    }

    private static InstanceInfo of(Instance i) {
        return InstanceInfo.Builder.newBuilder((VipAddressResolver) name -> name)
            .setAppName(i.service()).setInstanceId(i.id()).setVIPAddress(i.service())
            .setHostName(i.host()).setIPAddr(i.host()).setPort(i.port())
            .setStatus(InstanceInfo.InstanceStatus.UP)
            .setDataCenterInfo(new MyDataCenterInfo(DataCenterInfo.Name.MyOwn))
            .setLeaseInfo(LeaseInfo.Builder.newBuilder().setDurationInSecs(LEASE_SECONDS).build())
            .build();
    }

    private static void check(EurekaHttpResponse<Void> r) {
        if (r.getStatusCode() / 100 != 2) {
            throw new IllegalStateException("unexpected HTTP status " + r.getStatusCode());
        }
    }

    @Override
    void settle() throws Exception {
        Thread.sleep(SETTLE_MS);
    }

    @Override
    Program program(int server) {
        EurekaHttpClient client = transport.newClient(new DefaultEndpoint(servers[server]));
        return new Program() {
            @Override
            public void register(Instance i) {
                check(client.register(of(i)));
            }

            @Override
            public void change(Instance i) {
                register(i);
            }

            @Override
            public void remove(Instance i) {
                check(client.cancel(i.service().toUpperCase(), i.id()));
            }
        };
    }

    @Override
    Caller caller(int server, String service, Runnable heard) {
        DiscoveryClient client = new DiscoveryClient(
            new ApplicationInfoManager(null, NOBODY), config(server), new Shared());
        client.registerEventListener(event -> heard.run());
        return new Caller() {
            @Override
            public int port(String id) {
                Application all = client.getApplication(service);
                InstanceInfo i = all == null ? null : all.getByInstanceId(id);
                return i == null ? 0 : i.getPort();
            }

            @Override
            public int size() {
                Application all = client.getApplication(service);
                return all == null ? 0 : all.size();
            }

            @Override
            public Object lookup() {
                return client.getNextServerFromEureka(service, false);
            }

            @Override
            public void close() {
                client.shutdown();
            }
        };
    }
}
