package coord;

import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.HashMap;
import java.util.Optional;

/** A key with its value and its revisions. */
public final class KeyValue {
  private final Json fields;

  KeyValue(Json fields) {
    this.fields = fields;
  }

  /** {@return the key, decoded as UTF-8} {@link Keys} says what becomes of other bytes. */
  public String key() {
    return fields.fields().get("key") instanceof String text ? text : Keys.decode(fields.bytes("key"));
  }

  /** {@return the value, decoded as UTF-8} */
  public String value() {
    return new String(bytes(), StandardCharsets.UTF_8);
  }

  /** {@return a copy of the value's exact bytes} */
  public byte[] bytes() {
    return fields.has("value") ? fields.bytes("value") : new byte[0];
  }

  /** {@return the revision that created the key} */
  public long createRevision() {
    return fields.number("create_revision");
  }

  /** {@return the revision of its last change} */
  public long modRevision() {
    return fields.number("mod_revision");
  }

  /** {@return the number of writes since its creation} */
  public long version() {
    return fields.number("version");
  }

  /** {@return the rest of its own TTL, if it has one} A watch or a view does not show it. */
  public Optional<Duration> remaining() {
    return fields.has("remaining_ms")
        ? Optional.of(Duration.ofMillis(fields.number("remaining_ms"))) : Optional.empty();
  }

  /** In a view, the time left would never count down. */
  KeyValue withoutRemaining() {
    if (remaining().isEmpty()) return this;
    var rest = new HashMap<>(fields.fields());
    rest.remove("remaining_ms");
    return new KeyValue(new Json(rest));
  }

  @Override
  public String toString() {
    return key() + "=" + value();
  }
}
