import coord.Client;
import coord.CoordException;
import coord.Settings;
import java.nio.charset.StandardCharsets;
import java.util.HashMap;
import java.util.HexFormat;
import java.util.Scanner;

/** The driver for Java. __init__.py describes its input and output. */
final class Driver {
  private Driver() {}

  public static void main(String[] arguments) {
    for (var lines = new Scanner(System.in, StandardCharsets.UTF_8); lines.hasNextLine();) {
      var variables = new HashMap<String, String>();
      for (String word : lines.nextLine().split(" ")) {
        String[] parts = word.split("=", 2);
        if (word.isEmpty()) continue;
        variables.put("COORDCTL_" + parts[0], new String(HexFormat.of().parseHex(parts[1]), StandardCharsets.UTF_8));
      }
      try (var client = new Client(variables.isEmpty() ? new Settings() : new Settings(variables))) {
        client.get("k");
        System.out.println("ok");
      } catch (CoordException e) {
        System.out.println(e.toString().replaceAll("\\R", " "));
      }
    }
  }
}
