import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.Objects;
import java.util.concurrent.Callable;

/** Assertions and waits for the Java tests. */
final class Checks {
    static final Duration PATIENCE = Duration.ofSeconds(150);

    /** Ends the program, since the libraries' threads would keep it alive. */
    static void fail(Thread thread, Throwable error) {
        error.printStackTrace();
        System.err.println(thread.getName() + " failed: " + error);
        Runtime.getRuntime().halt(1);
    }

    static void expect(String what, Object actual, Object wanted) {
        if (!Objects.equals(actual, wanted)) {
            var message = what + ": expected " + wanted + ", got " + actual;
            fail(Thread.currentThread(), new AssertionError(message));
        }
    }

    static void until(String what, Callable<Boolean> holds) throws Exception {
        long begun = System.nanoTime();
        while (!holds.call()) {
            expect(what + " in time", System.nanoTime() - begun < PATIENCE.toNanos(), true);
            Thread.sleep(50);
        }
    }

    /** Lets the test's runner kill each member, and waits until it has. */
    static void awaitKills() throws Exception {
        System.out.println("ready");
        until("the members are killed", () -> Files.exists(Path.of("killed")));
    }
}
