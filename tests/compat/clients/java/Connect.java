import static java.nio.charset.StandardCharsets.UTF_8;

import com.google.gson.Gson;
import com.google.gson.reflect.TypeToken;
import java.time.Duration;
import java.util.Map;
import java.util.Scanner;
import ringfence.Ringfence;
import ringfence.RingfenceException;

/** Connects once for each line of input, which has variables as JSON, and prints the result. */
final class Connect {
  private Connect() {}

  public static void main(String[] arguments) throws InterruptedException {
    var variables = new TypeToken<Map<String, String>>() {};
    for (var input = new Scanner(System.in, UTF_8); input.hasNextLine(); ) {
      var settings = Ringfence.builder().timeout(Duration.ofSeconds(1));
      try {
        settings.environment(new Gson().fromJson(input.nextLine(), variables)).connect().close();
        System.out.println("it works");
      } catch (RingfenceException | IllegalArgumentException error) {
        System.out.println(error.getMessage().replace('\n', ' '));
      }
    }
  }
}
