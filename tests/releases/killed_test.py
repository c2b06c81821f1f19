"""This version starts on the killed clusters of the releases. A failure is never mended by pinning again."""

import unittest
from concurrent.futures import ThreadPoolExecutor

import killed
from harness import BIN, slow
from releases import HERE, LEVELS, NEWEST

RELEASES = list(LEVELS)


class Killed(unittest.TestCase):
    def test_three_members_of_the_oldest_and_the_newest_release_have_all_their_data(self):
        self.check([RELEASES[0], RELEASES[-1]], ["nothing"])

    @slow
    def test_three_members_of_the_releases_between_have_all_their_data(self):
        self.check(RELEASES[1:-1], ["nothing"])

    @slow
    def test_any_two_members_have_all_the_data_and_rebuild_the_third(self):
        self.check(RELEASES, ["n1", "n2", "n3"])

    @slow
    def test_the_level_rises_on_full_disks(self):
        self.check([release for release in RELEASES if LEVELS[release] < LEVELS[NEWEST]], ["space"])

    def check(self, releases, losses):
        killed.require_namespaces()
        with ThreadPoolExecutor(4) as pool:  # they mostly wait
            results = {(release, lost): pool.submit(killed.check, BIN, release, HERE / release, lost)
                       for release in releases for lost in losses}
        for (release, lost), result in results.items():
            with self.subTest(release, lost=lost):
                if failure := result.result():
                    self.fail(failure)


if __name__ == "__main__":
    unittest.main()
