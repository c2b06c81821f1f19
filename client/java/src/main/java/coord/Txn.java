package coord;

import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;

/** A builder of a transaction, which runs one of two lists of operations in one atomic step. */
public final class Txn {
  private final List<Object> compares = new ArrayList<>();
  private final List<Object> then = new ArrayList<>();
  private final List<Object> otherwise = new ArrayList<>();
  private String guard;
  private boolean writes;

  /** Creates an empty transaction. */
  public Txn() {}

  /** Adds comparisons, which must all hold. */
  public Txn when(Compare... all) {
    for (Compare each : all) compares.add(each.fields);
    return this;
  }

  /** Adds operations that run if the comparisons hold. */
  public Txn then(Op... all) {
    return add(then, all);
  }

  /** Adds operations that run if a comparison fails. */
  public Txn otherwise(Op... all) {
    return add(otherwise, all);
  }

  /**
   * Fails the whole transaction with {@code staleToken} unless the lock is held. It replaces the
   * guard that an enclosing hold implies. A transaction takes only one.
   */
  public Txn guard(Hold held) {
    return withGuard(held.guard());
  }

  /** Writes without the guard that an enclosing hold implies, so also after its loss. */
  public Txn unguarded() {
    return withGuard(Nesting.UNGUARDED);
  }

  /** Returns the transaction of Client.cas. */
  static Txn cas(String key, String expected, String value, Put... options) {
    Map<String, Object> arguments = Put.arguments(options);
    return new Txn().withGuard((String) arguments.remove("guard"))
        .when(expected == null ? Compare.absent(key) : Compare.value(key, "=", expected))
        .then(Op.write("put", key, "value", value, arguments));
  }

  /** Returns the transaction of Client.increment. Keeping the lease would fail on a missing key. */
  static Txn increment(String key, long by, Put... options) {
    Map<String, Object> arguments = Put.arguments(options);
    Txn txn = new Txn().withGuard((String) arguments.remove("guard"));
    Op literal = Op.write("increment", key, "by", Long.toString(by), arguments);
    if (!arguments.isEmpty()) return txn.then(literal);
    return txn.when(Compare.exists(key)).then(Op.increment(key, by, Put.keepLease())).otherwise(literal);
  }

  /** Returns null if an enclosing hold implies the guard. */
  String chosenGuard() {
    return guard == null && !writes ? Nesting.UNGUARDED : guard;
  }

  Request request() {
    return new Request("POST", "/v1/txn").json(Map.of("compares", compares, "then", then, "else", otherwise));
  }

  private Txn add(List<Object> branch, Op... all) {
    for (Op each : all) {
      branch.add(each.fields);
      writes |= !each.fields.get("op").equals("get");
    }
    return this;
  }

  private Txn withGuard(String text) {
    if (guard != null && !guard.equals(text)) {
      throw new IllegalArgumentException("a transaction takes only one guard");
    }
    guard = text;
    return this;
  }

  /** A comparison. An operator is one of {@code = != < <= > >=}. */
  public static final class Compare {
    private final Map<String, Object> fields;

    private Compare(Map<String, Object> fields) {
      this.fields = fields;
    }

    /** Holds if the key exists. */
    public static Compare exists(String key) {
      return new Compare(Map.of("key", key, "exists", true));
    }

    /** Holds if the key does not exist. */
    public static Compare absent(String key) {
      return new Compare(Map.of("key", key, "exists", false));
    }

    /** Compares the key's value, as bytes. */
    public static Compare value(String key, String operator, String value) {
      return new Compare(Map.of("key", key, "op", operator, "value", value));
    }

    /** Compares the key's version. */
    public static Compare version(String key, String operator, long version) {
      return new Compare(Map.of("key", key, "op", operator, "version", version));
    }

    /** Compares the revision that created the key. */
    public static Compare createRevision(String key, String operator, long revision) {
      return new Compare(Map.of("key", key, "op", operator, "create_revision", revision));
    }

    /** Compares the revision of the key's last change. */
    public static Compare modRevision(String key, String operator, long revision) {
      return new Compare(Map.of("key", key, "op", operator, "mod_revision", revision));
    }
  }

  /** An operation. It refuses {@link Put#guard} and {@link Put#unguarded}, which are for a whole transaction. */
  public static final class Op {
    private final Map<String, Object> fields = new HashMap<>();

    private Op(String op, Map<String, Object> arguments) {
      fields.putAll(arguments);
      fields.put("op", op);
    }

    /** Reads keys. */
    public static Op get(Keys keys) {
      return new Op("get", keys.arguments);
    }

    /** Sets a key. */
    public static Op put(String key, String value, Put... options) {
      return write("put", key, "value", value, Put.arguments(options));
    }

    /** Sets a key to these bytes. */
    public static Op put(String key, byte[] value, Put... options) {
      return write("put", key, "value", value.clone(), Put.arguments(options));
    }

    /** Deletes keys. */
    public static Op delete(Keys keys) {
      return new Op("delete", keys.toDelete());
    }

    /** Adds to a key's decimal value. A missing key counts as 0. Without an option, it keeps the expiry. */
    public static Op increment(String key, long by, Put... options) {
      return write("increment", key, "by", Long.toString(by), Put.arguments(options));
    }

    private static Op write(String op, String key, String field, Object value, Map<String, Object> options) {
      if (options.containsKey("guard")) {
        throw new IllegalArgumentException("an operation takes no guard: use Txn.guard or Txn.unguarded");
      }
      var made = new Op(op, Map.of("key", key, field, value));
      made.fields.putAll(options);
      return made;
    }
  }

  /**
   * The result of a transaction.
   *
   * @param succeeded whether all comparisons held
   * @param revision the cluster's revision after the transaction
   * @param results one for each operation that ran
   */
  public record Result(boolean succeeded, long revision, List<OpResult> results) {
    static Result of(Json reply) {
      return new Result(reply.flag("succeeded"), reply.number("revision"),
          reply.objects("results").stream().map(OpResult::of).toList());
    }
  }

  /**
   * The result of an operation.
   *
   * @param items the keys that a get has read
   * @param more whether the get's range has more keys than fit into the response
   * @param number an increment's new value, or the number of deleted keys
   */
  public record OpResult(List<KeyValue> items, boolean more, long number) {
    static OpResult of(Json reply) {
      return new OpResult(
          reply.has("items") ? reply.objects("items").stream().map(KeyValue::new).toList() : List.of(),
          reply.flag("more"), reply.has("number") ? reply.number("number")
              : reply.has("deleted") ? reply.number("deleted") : 0);
    }
  }
}
