import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicIntegerArray;
import java.util.concurrent.atomic.AtomicLong;
import java.util.function.IntFunction;

/**
 * Has a system do what bench/discovery asks for: the commands, and all names and numbers here, are
 * those of the Go package bench/discovery/driver. Several commands may be under way at a time.
 */
abstract class Driver {
    private static final int PROGRAMS = 64;
    private static final String FOLLOWED = "api";
    private static final String MANY = "many";
    private static final int FIRST_PORT = 27100;
    private static final long PATIENCE_SECONDS = 180;

    /** One place where a service is offered. Its port changes with each change. */
    record Instance(String service, int number, int port) {
        String id() {
            return service + number;
        }

        String host() {
            return "127.1." + (number >> 8 & 255) + "." + (number & 255);
        }
    }

    /** Registers instances. Each method returns when the system has acknowledged it. */
    interface Program {
        void register(Instance i) throws Exception;

        void change(Instance i) throws Exception;

        void remove(Instance i) throws Exception;
    }

    /** Knows the instances of a service. */
    interface Caller {
        /** The port of that instance; 0 if there is none. */
        int port(String id);

        int size();

        /** Looks for an instance, as before a call. */
        Object lookup() throws Exception;

        void close() throws Exception;
    }

    interface Step {
        void take(int n) throws Exception;
    }

    private final int servers;
    private final Program[] programs = new Program[PROGRAMS];
    private final ExecutorService work = Executors.newCachedThreadPool();
    private final Map<Integer, Integer> ports = new ConcurrentHashMap<>();
    private final List<Awaited> awaited = new CopyOnWriteArrayList<>();
    private final List<Caller> counters = new ArrayList<>();
    private volatile Caller[] callers = new Caller[0];
    private int fills;
    private int filled;

    Driver(int servers) {
        this.servers = servers;
    }

    abstract Program program(int server) throws Exception;

    /** Follows a service, and runs heard after each change. */
    abstract Caller caller(int server, String service, Runnable heard) throws Exception;

    /** Returns when callers that begin now are told of what was registered before. */
    void settle() throws Exception {}

    /** A change that each caller is to learn of. */
    private final class Awaited {
        private final String id;
        private final int port;
        private final AtomicIntegerArray knows = new AtomicIntegerArray(callers.length);
        private final CountDownLatch missing = new CountDownLatch(callers.length);
        private final AtomicLong last = new AtomicLong();

        Awaited(String id, int port) {
            this.id = id;
            this.port = port;
        }

        void look(int n) {
            if (knows.get(n) == 0 && callers[n].port(id) == port && knows.compareAndSet(n, 0, 1)) {
                last.accumulateAndGet(System.nanoTime(), Math::max);
                missing.countDown();
            }
        }
    }

    /** Carries out commands until stdin ends. */
    final void run() throws Exception {
        each(PROGRAMS, n -> programs[n] = program(n % servers));
        System.out.println("ready");
        BufferedReader in = new BufferedReader(new InputStreamReader(System.in));
        for (String line = in.readLine(); line != null; line = in.readLine()) {
            String[] words = line.split(" ");
            work.execute(() -> {
                try {
                    System.out.println(words[0] + carryOut(words));
                } catch (Throwable e) {
                    e.printStackTrace();
                    System.exit(1);
                }
            });
        }
        System.exit(0); // what is registered ends with the servers
    }

    private String carryOut(String[] words) throws Exception {
        int n = words.length > 1 ? Integer.parseInt(words[1]) : 0;
        switch (words[0]) {
            case "open":
                open(n, Integer.parseInt(words[2]));
                return "";
            case "add":
                return " " + tell(n, i -> programs[n % PROGRAMS].register(i), false);
            case "change":
                ports.merge(n, 1, Integer::sum);
                return " " + tell(n, i -> programs[n % PROGRAMS].change(i), false);
            case "drop":
                return " " + tell(n, i -> programs[n % PROGRAMS].remove(i), true);
            case "lookup":
                return " " + lookup(n);
            case "close":
                each(callers.length, k -> callers[k].close());
                return "";
            case "fill":
                return fill(n);
            case "clear":
                each(filled, k -> programs[k % PROGRAMS].remove(ofMany(k)));
                return "";
            default:
                throw new IllegalArgumentException("unknown command " + words[0]);
        }
    }

    private Instance instance(int n) {
        return new Instance(FOLLOWED, n, FIRST_PORT + ports.getOrDefault(n, 0));
    }

    private void open(int count, int instances) throws Exception {
        register(instances, this::instance);
        settle();
        Caller[] all = new Caller[count];
        each(count, n -> all[n] = caller(n % servers, FOLLOWED, () -> {
            for (Awaited a : awaited) {
                a.look(n);
            }
        }));
        callers = all;
        until(List.of(all), instances);
    }

    interface Act {
        void on(Instance i) throws Exception;
    }

    /** Changes an instance, and returns how long it took until all callers knew. */
    private long tell(int n, Act act, boolean gone) throws Exception {
        Instance i = instance(n);
        Awaited a = new Awaited(i.id(), gone ? 0 : i.port());
        awaited.add(a);
        long began = System.nanoTime();
        act.on(i);
        if (!a.missing.await(PATIENCE_SECONDS, TimeUnit.SECONDS)) {
            throw new IllegalStateException(a.missing.getCount() + " callers were not notified");
        }
        awaited.remove(a);
        return a.last.get() - began;
    }

    private Object found; // so that lookups are not left out

    private long lookup(int times) throws Exception {
        Caller c = callers[0];
        long began = System.nanoTime();
        for (int n = 0; n < times; n++) {
            found = c.lookup();
        }
        return System.nanoTime() - began;
    }

    private Instance ofMany(int n) {
        return new Instance(MANY + fills, n, FIRST_PORT);
    }

    /**
     * Fills another service each time: some servers of Eureka keep an instance whose end they have
     * heard of before its beginning.
     */
    private String fill(int n) throws Exception {
        fills++;
        for (Caller c : counters) {
            c.close();
        }
        counters.clear();
        while (counters.size() < servers) {
            counters.add(caller(counters.size(), MANY + fills, () -> {}));
        }
        long began = System.nanoTime();
        register(n, this::ofMany);
        long answered = System.nanoTime() - began;
        filled = n;
        until(counters, n);
        return " " + answered + " " + (System.nanoTime() - began);
    }

    /** Has the programs register so many instances, each one after the other. */
    private void register(int count, IntFunction<Instance> instance) throws Exception {
        each(count, n -> programs[n % PROGRAMS].register(instance.apply(n)));
    }

    /** Returns when all callers know so many instances. */
    private static void until(List<Caller> callers, int size) throws Exception {
        long began = System.nanoTime();
        for (Caller c : callers) {
            while (c.size() != size) {
                if (System.nanoTime() - began > TimeUnit.SECONDS.toNanos(PATIENCE_SECONDS)) {
                    throw new IllegalStateException(
                        "a caller knows " + c.size() + " instances, not " + size);
                }
                Thread.sleep(1);
            }
        }
    }

    /** Takes the steps 0 to count-1, in PROGRAMS threads. */
    private void each(int count, Step step) throws Exception {
        List<Future<?>> all = new ArrayList<>();
        for (int t = 0; t < PROGRAMS; t++) {
            int first = t;
            all.add(work.submit(() -> {
                for (int n = first; n < count; n += PROGRAMS) {
                    step.take(n);
                }
                return null;
            }));
        }
        for (Future<?> f : all) {
            f.get();
        }
    }
}
