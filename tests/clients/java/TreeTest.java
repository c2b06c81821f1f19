package coord;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.NavigableMap;
import java.util.Random;
import java.util.TreeMap;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.function.Function;
import org.junit.jupiter.api.Test;

/** The map of a view's snapshot, against the JDK's. */
final class TreeTest {
  private final Random random = new Random(Long.parseLong(System.getenv("SEED")));
  private final AtomicInteger reads = new AtomicInteger();
  private long revision;

  @Test
  void eachVersionReadsLikeATreeMapAndKnowsItsDifferences() {
    var trees = new ArrayList<>(List.of(Tree.EMPTY));
    var twins = new ArrayList<>(List.of(new TreeMap<String, KeyValue>()));
    for (int step = 0; step < 500; step++) {
      String key = key();
      KeyValue item = random.nextInt(3) == 0 ? null : item();
      trees.add(trees.get(step).with(key, item));
      twins.add(new TreeMap<>(twins.get(step)));
      twins.get(step + 1).compute(key, (same, old) -> item);
    }
    for (int i = 0; i < trees.size(); i++) {
      TreeMap<String, KeyValue> twin = twins.get(i);
      checkReads(twin, trees.get(i));
      int earlier = random.nextInt(i + 1);
      TreeMap<String, KeyValue> old = twins.get(earlier);
      var changed = new ArrayList<KeyValue>();
      var deleted = new ArrayList<KeyValue>();
      trees.get(i).compare(trees.get(earlier), changed, deleted);
      assertEquals(twin.values().stream().filter(each -> !old.containsValue(each)).toList(), changed);
      assertEquals(old.keySet().stream().filter(each -> !twin.containsKey(each)).map(old::get).toList(), deleted);
    }
  }

  @Test
  void aChangeAmongManyKeysIsFoundByLookingAtAFew() {
    Tree before = Tree.EMPTY;
    for (int i = 0; i < 20_000; i++) before = before.with("key" + (100_000 + i), item());
    Tree after = before.with("key110000", item()).with("key105000", null);
    var found = new ArrayList<KeyValue>();
    reads.set(0);
    after.compare(before, found, found);
    assertEquals(2, found.size());
    assertTrue(reads.get() < 1000, "reads: " + reads);
  }

  @Test
  void noWayChangesIt() {
    Tree tree = Tree.EMPTY.with("a", item());
    for (Runnable each : List.<Runnable>of(tree::clear, tree::pollFirstEntry, tree::pollLastEntry,
        () -> tree.put("b", item()), () -> tree.remove("a"), () -> tree.firstEntry().setValue(item()),
        tree.keySet()::clear, tree.navigableKeySet()::clear, tree.descendingMap()::clear)) {
      assertThrows(UnsupportedOperationException.class, each::run);
    }
  }

  private void checkReads(NavigableMap<String, KeyValue> twin, Tree tree) {
    String from = key();
    String end = key();
    boolean first = random.nextBoolean();
    boolean second = random.nextBoolean();
    List<Function<NavigableMap<String, KeyValue>, Object>> all = List.of(map -> map, Map::size, map -> map.get(from),
        map -> map.containsKey(from), NavigableMap::firstEntry, NavigableMap::lastEntry, NavigableMap::firstKey,
        NavigableMap::lastKey, map -> map.lowerKey(from), map -> map.floorKey(from), map -> map.ceilingKey(from),
        map -> map.higherKey(from), map -> map.headMap(from), map -> map.tailMap(from), map -> map.subMap(from, end),
        map -> map.subMap(from, first, end, second), map -> map.subMap(from, end).size(), NavigableMap::descendingMap,
        map -> List.copyOf(map.navigableKeySet()), map -> List.copyOf(map.descendingKeySet()));
    all.forEach(read -> assertEquals(resultOf(read, twin), resultOf(read, tree)));
  }

  private static Object resultOf(Function<NavigableMap<String, KeyValue>, Object> read,
      NavigableMap<String, KeyValue> map) {
    try {
      Object result = read.apply(map);
      return result instanceof Map<?, ?> part ? List.copyOf(part.entrySet()) : result;
    } catch (RuntimeException e) {
      return e.getClass();
    }
  }

  private String key() {
    return Integer.toString(random.nextInt(60));
  }

  @SuppressWarnings("serial")
  private KeyValue item() {
    return new KeyValue(new Json(new HashMap<Object, Object>(Map.of("key", "", "mod_revision", ++revision)) {
      @Override
      public Object get(Object name) {
        reads.incrementAndGet();
        return super.get(name);
      }
    }));
  }
}
