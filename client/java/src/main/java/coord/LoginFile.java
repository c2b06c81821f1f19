package coord;

import coord.CoordException.Outcome;
import java.io.IOException;
import java.util.List;
import java.util.Optional;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

/** A login file's line of endpoints. Tls reads its key and certificates. */
final class LoginFile {
  private static final Pattern LINE = Pattern.compile("(?im)^[\\uFEFF \\t]*endpoints[ \\t]*[=:]([^#\\r\\n]*)");

  private LoginFile() {}

  static List<Endpoint> endpointsOf(String file) {
    try {
      return parse(file, Tls.read(file));
    } catch (IOException e) {
      throw new CoordException("tls", Outcome.NOT_APPLIED, "cannot read the login file " + file + ": " + e, e);
    }
  }

  /** Returns nothing while the file is missing or half written. */
  static Optional<List<Endpoint>> reread(String file) {
    try {
      String text = Tls.read(file);
      return text.contains("-----END") ? Optional.of(parse(file, text)) : Optional.empty();
    } catch (IOException | CoordException e) {
      return Optional.empty();
    }
  }

  private static List<Endpoint> parse(String file, String text) {
    Matcher line = LINE.matcher(text);
    String list = line.find() ? line.group(1).replaceAll("[,;\"'\\s]+", " ").strip() : "";
    if (!list.isEmpty()) return Endpoint.parseAll(list, "the login file " + file);
    throw new CoordException("invalidArgument",
        "the login file " + file + " has no endpoints: it needs \"endpoints = HOST:PORT,...\" on a line of its own");
  }
}
