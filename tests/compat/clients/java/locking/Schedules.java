package locking;

import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import net.javacrumbs.shedlock.spring.annotation.EnableSchedulerLock;
import net.javacrumbs.shedlock.spring.annotation.SchedulerLock;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.scheduling.annotation.EnableScheduling;
import org.springframework.scheduling.annotation.Scheduled;

/** An application of ShedLock that knows nothing of Ringfence. It finds the manual's provider. */
@SpringBootApplication
@EnableScheduling
@EnableSchedulerLock(defaultLockAtMostFor = "2h")
public class Schedules {
  /** Runs until it is stopped. */
  public static void main(String[] arguments) {
    SpringApplication.run(Schedules.class, "--spring.main.web-application-type=none");
  }

  @Scheduled(fixedDelay = 100)
  @SchedulerLock(name = "alone")
  void alone() throws IOException, InterruptedException {
    Path mark = Files.createFile(Path.of("running")); // It fails if two runs overlap.
    try {
      Thread.sleep(100);
      System.out.println("ran alone");
    } finally {
      Files.delete(mark);
    }
  }

  @Scheduled(fixedDelay = 100)
  @SchedulerLock(name = "hourly", lockAtLeastFor = "1h")
  void hourly() {
    System.out.println("ran hourly");
  }

  @Scheduled(fixedDelay = 100)
  @SchedulerLock(name = "often", lockAtLeastFor = "1s")
  void often() {
    System.out.println("ran often");
  }
}
