"""`du`, `ls -l` and `find` against the same sums made in Python."""

import itertools
import json
import random
import unittest

from harness import SEED, STEADY, Cluster


class Listing(unittest.TestCase):
    def test_pages_match_a_model(self):
        cluster, dice = self.enterContext(Cluster(1, STEADY)), random.Random(SEED)
        # More keys than a slice reads, and than a page holds.
        keys = {"".join(dice.choices("aAb/", k=dice.randint(1, 12))): dice.choice([0, 3, 600]) for _ in range(5000)}
        cluster.coordctl("import", stdin="".join(json.dumps({"key": key, "value": "v" * size}) + "\n"
                                                 for key, size in keys.items()))

        def lines(*arguments):
            return [json.loads(line) for line in cluster.coordctl("-o", "json", *arguments).stdout.splitlines()]
        for prefix, depth, order in itertools.product(["", "a/"], [1, 3], ["name", "size"]):
            sums = {}
            for key in sorted(key for key in keys if key.startswith(prefix)):
                parts = key[len(prefix):].split("/", depth)
                name = key.removesuffix(parts[-1]) if len(parts) > depth else key
                sums.setdefault(name, []).append(len(key) + keys[key])
            expected = sorted(((name, len(sizes), sum(sizes)) for name, sizes in sums.items()),
                              key=lambda entry: -entry[2] if order == "size" else 0)
            *entries, total = lines("du", prefix, "--depth", str(depth), "--sort", order, "--limit", "9999")
            self.assertEqual([(entry["key"], entry["keys"], entry["bytes"]) for entry in entries], expected)
            self.assertEqual(total["bytes"], sum(entry[2] for entry in expected))
            self.assertEqual(lines("du", prefix), [total])
        self.assertEqual(len(lines("find", "a", "--sort", "size")), 1000)
        self.assertEqual([entry["key"] for entry in lines("find", "b/A")], sorted(key for key in keys if "b/A" in key))
        self.assertEqual([entry["key"] for entry in lines("find", "-i", "B/a", "a", "--limit", "7")],
                         sorted(key for key in keys if key[0] == "a" and "b/a" in key.lower())[:7])
        self.assertEqual(cluster.coordctl("find", "c", check=False).returncode, 3)
        for key in "c/sub/k", "c/new\nline", "c/new\nline":
            cluster.coordctl("put", key, "12345")
        self.assertRegex(cluster.coordctl("ls", "-l", "c").stdout,
                         r"^5\t2\t\d+\t-\t20\S+\tcoordctl \(127.0.0.1\)\tc/new\\nline\n12\t1 key(\t-){4}\tc/sub/\n$")


if __name__ == "__main__":
    unittest.main()
