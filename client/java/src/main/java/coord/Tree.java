package coord;

import java.util.AbstractMap;
import java.util.AbstractSet;
import java.util.ArrayDeque;
import java.util.Collections;
import java.util.Comparator;
import java.util.Deque;
import java.util.Iterator;
import java.util.List;
import java.util.NavigableMap;
import java.util.NavigableSet;
import java.util.Set;
import java.util.TreeMap;
import java.util.concurrent.ThreadLocalRandom;

/**
 * The keys of a view's snapshot: an immutable treap, whose versions share all that has not changed.
 *
 * <p>A change, a lookup and a submap cost logarithmic time. Only the descending views and the
 * navigable set of keys are copies.
 */
final class Tree extends AbstractMap<String, KeyValue> implements NavigableMap<String, KeyValue> {
  static final Tree EMPTY = new Tree(null);

  /** No child has a higher priority than its parent. Random priorities keep the tree shallow. */
  private record Node(String key, KeyValue item, int priority, Node left, Node right, int size) {
    Node with(Node newLeft, Node newRight) {
      if (newLeft == left && newRight == right) return this;
      return new Node(key, item, priority, newLeft, newRight, sizeOf(newLeft) + 1 + sizeOf(newRight));
    }

    Entry<String, KeyValue> entry() {
      return new SimpleImmutableEntry<>(key, item);
    }
  }

  private final Node root;

  private Tree(Node root) {
    this.root = root;
  }

  /** Returns a version in which the key has this item, or with null is absent. */
  Tree with(String key, KeyValue item) {
    Node node = item == null ? null : new Node(key, item, ThreadLocalRandom.current().nextInt(), null, null, 1);
    return new Tree(join(join(below(root, key, false), node), above(root, key, false)));
  }

  /** Adds the differences from an earlier version to the lists, in the order of the keys. It skips shared parts. */
  void compare(Tree earlier, List<KeyValue> changed, List<KeyValue> deleted) {
    compare(earlier.root, root, changed, deleted);
  }

  @Override
  public KeyValue get(Object key) {
    return find(root, (String) key);
  }

  @Override
  public boolean containsKey(Object key) {
    return get(key) != null;
  }

  @Override
  public Set<Entry<String, KeyValue>> entrySet() {
    return Collections.unmodifiableSet(new AbstractSet<Entry<String, KeyValue>>() {
      @Override
      public int size() {
        return sizeOf(root);
      }

      @Override
      public Iterator<Entry<String, KeyValue>> iterator() {
        return new Walk(root);
      }
    });
  }

  @Override
  public Tree headMap(String end, boolean inclusive) {
    return new Tree(below(root, end, inclusive));
  }

  @Override
  public Tree headMap(String end) {
    return headMap(end, false);
  }

  @Override
  public Tree tailMap(String from, boolean inclusive) {
    return new Tree(above(root, from, inclusive));
  }

  @Override
  public Tree tailMap(String from) {
    return tailMap(from, true);
  }

  @Override
  public Tree subMap(String from, boolean fromInclusive, String end, boolean endInclusive) {
    if (from.compareTo(end) > 0) throw new IllegalArgumentException("the range ends before its start");
    return tailMap(from, fromInclusive).headMap(end, endInclusive);
  }

  @Override
  public Tree subMap(String from, String end) {
    return subMap(from, true, end, false);
  }

  @Override
  public Entry<String, KeyValue> firstEntry() {
    return root == null ? null : new Walk(root).next();
  }

  @Override
  public Entry<String, KeyValue> lastEntry() {
    Node node = root;
    while (node != null && node.right != null) node = node.right;
    return node == null ? null : node.entry();
  }

  @Override
  public Entry<String, KeyValue> lowerEntry(String key) {
    return headMap(key, false).lastEntry();
  }

  @Override
  public Entry<String, KeyValue> floorEntry(String key) {
    return headMap(key, true).lastEntry();
  }

  @Override
  public Entry<String, KeyValue> ceilingEntry(String key) {
    return tailMap(key, true).firstEntry();
  }

  @Override
  public Entry<String, KeyValue> higherEntry(String key) {
    return tailMap(key, false).firstEntry();
  }

  @Override
  public String firstKey() {
    return keySet().iterator().next();
  }

  @Override
  public String lastKey() {
    return root == null ? firstKey() : lastEntry().getKey();  // which throws
  }

  @Override
  public String lowerKey(String key) {
    return keyOf(lowerEntry(key));
  }

  @Override
  public String floorKey(String key) {
    return keyOf(floorEntry(key));
  }

  @Override
  public String ceilingKey(String key) {
    return keyOf(ceilingEntry(key));
  }

  @Override
  public String higherKey(String key) {
    return keyOf(higherEntry(key));
  }

  @Override
  public Comparator<String> comparator() {
    return null;
  }

  @Override
  public NavigableMap<String, KeyValue> descendingMap() {
    return Collections.unmodifiableNavigableMap(new TreeMap<>(this)).descendingMap();
  }

  @Override
  public NavigableSet<String> descendingKeySet() {
    return descendingMap().navigableKeySet();
  }

  @Override
  public NavigableSet<String> navigableKeySet() {
    return descendingKeySet().descendingSet();
  }

  @Override
  public Entry<String, KeyValue> pollFirstEntry() {
    throw new UnsupportedOperationException();
  }

  @Override
  public Entry<String, KeyValue> pollLastEntry() {
    throw new UnsupportedOperationException();
  }

  private static String keyOf(Entry<String, KeyValue> entry) {
    return entry == null ? null : entry.getKey();
  }

  private static int sizeOf(Node node) {
    return node == null ? 0 : node.size;
  }

  private static KeyValue find(Node node, String key) {
    if (node == null) return null;
    int order = key.compareTo(node.key);
    return order == 0 ? node.item : find(order < 0 ? node.left : node.right, key);
  }

  private static Node below(Node node, String key, boolean inclusive) {
    if (node == null) return null;
    int order = node.key.compareTo(key);
    if (order == 0) return inclusive ? node.with(node.left, null) : node.left;
    return order > 0 ? below(node.left, key, inclusive) : node.with(node.left, below(node.right, key, inclusive));
  }

  private static Node above(Node node, String key, boolean inclusive) {
    if (node == null) return null;
    int order = node.key.compareTo(key);
    if (order == 0) return inclusive ? node.with(null, node.right) : node.right;
    return order < 0 ? above(node.right, key, inclusive) : node.with(above(node.left, key, inclusive), node.right);
  }

  /** All keys of the first precede those of the second. */
  private static Node join(Node low, Node high) {
    if (low == null || high == null) return low == null ? high : low;
    return low.priority >= high.priority
        ? low.with(low.left, join(low.right, high)) : high.with(join(low, high.left), high.right);
  }

  private static void compare(Node before, Node after, List<KeyValue> changed, List<KeyValue> deleted) {
    if (before == after) return;
    String key = (after == null || before != null && before.priority > after.priority ? before : after).key;
    compare(below(before, key, false), below(after, key, false), changed, deleted);
    KeyValue old = find(before, key);
    KeyValue item = find(after, key);
    if (item == null) {
      deleted.add(old);
    } else if (old == null || old.modRevision() != item.modRevision()) {
      changed.add(item);
    }
    compare(above(before, key, false), above(after, key, false), changed, deleted);
  }

  private static final class Walk implements Iterator<Entry<String, KeyValue>> {
    /** The nodes that are still to come, each followed by its right subtree. */
    private final Deque<Node> path = new ArrayDeque<>();

    Walk(Node root) {
      descend(root);
    }

    @Override
    public boolean hasNext() {
      return !path.isEmpty();
    }

    @Override
    public Entry<String, KeyValue> next() {
      Node node = path.pop();
      descend(node.right);
      return node.entry();
    }

    private void descend(Node from) {
      for (Node node = from; node != null; node = node.left) path.push(node);
    }
  }
}
