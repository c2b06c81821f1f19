import coord.*;
import java.io.*;
import java.nio.charset.StandardCharsets;
import java.nio.file.*;
import java.util.*;
import java.util.stream.IntStream;

/** The driver for the client for Java. drivers.py describes it. */
class Driver {
  final Client client = new Client();
  List<String> keys;
  String prefix;
  long revision;
  byte[] bytes;
  String text;  // null for a binary value
  long runs;

  public static void main(String[] arguments) throws Exception {
    new Driver().serve();
  }

  void serve() throws Exception {
    var input = new BufferedReader(new InputStreamReader(System.in));
    for (String line; (line = input.readLine()) != null;) {
      String[] words = line.split(" ", 6);
      prefix = words[3];
      keys = IntStream.range(0, Integer.parseInt(words[1])).mapToObj(number -> prefix + (100_000 + number)).toList();
      revision = Long.parseLong(words[4]);
      bytes = Files.readAllBytes(Path.of(words[5]));
      text = words[5].endsWith(".text") ? new String(bytes, StandardCharsets.UTF_8) : null;
      long right = 0;
      for (int left = Integer.parseInt(words[2]); left > 0; left--) right += round(words[0]);
      System.out.println(right);
    }
  }

  int round(String feature) throws Exception {
    String key = keys.get(0);
    return switch (feature) {
      case "get" -> same(client.get(key).orElseThrow()) ? 1 : 0;
      case "put" -> (text == null ? client.put(key, bytes) : client.put(key, text)) > revision ? 1 : 0;
      case "txn" -> client.txn(new Txn().when(Txn.Compare.absent(prefix))
          .then(keys.stream().map(each -> Txn.Op.put(each, text)).toArray(Txn.Op[]::new))).results().size();
      case "list" -> right(client.list(Keys.prefix(prefix)).items());
      case "watch" -> watch();
      case "lock" -> lock(0, 0);
      case "job" -> job(0);
      default -> throw new IllegalArgumentException(feature);
    };
  }

  boolean same(KeyValue item) {
    return text == null ? Arrays.equals(item.bytes(), bytes) : item.value().equals(text);
  }

  int right(Collection<KeyValue> items) {
    int right = 0;
    Iterator<String> expected = keys.iterator();
    for (KeyValue item : items) right += item.key().equals(expected.next()) && same(item) ? 1 : 0;
    return right;
  }

  int watch() throws Exception {
    var seen = new ArrayList<KeyValue>();
    Watch watch = client.watch(Keys.prefix(prefix), revision);
    while (seen.size() < keys.size()) watch.next().forEach(event -> seen.add(event.item()));
    return right(seen);
  }

  int lock(int depth, long before) throws Exception {
    if (depth == keys.size()) return 0;
    int[] right = {0};
    client.lock(keys.get(depth), lock -> {
      right[0] = (lock.token() > before ? 1 : 0) + lock(depth + 1, lock.token());
    });
    return right[0];
  }

  int job(int depth) throws Exception {
    if (depth == keys.size()) return 0;
    int[] right = {0};
    client.runOnce(keys.get(depth), Job.id(revision + "-" + runs++), run -> {
      right[0] = (run.attempt() == 1 ? 1 : 0) + job(depth + 1);
    });
    return right[0];
  }
}
