"""Programs may address a member by any name, and pages may not."""

import unittest
from contextlib import closing

from harness import Cluster

CLIENT = {"Accept": "application/json", "User-Agent": "coord-python"}  # all that the libraries send


def status(cluster, host, headers, path="/v1/members"):
    with closing(cluster.members[0].connect()) as connection:
        connection.putrequest("GET", path, skip_host=True, skip_accept_encoding=True)
        for name, value in {"Host": host, **headers}.items():
            connection.putheader(name, value)
        connection.endheaders()
        return connection.getresponse().status


class Hosts(unittest.TestCase):
    def test_UnknownName_IsServed_UnlessAnyHeaderPointsToABrowser(self):
        with Cluster(1) as cluster:
            self.assertEqual(status(cluster, "db1:4701", CLIENT), 200)
            for name, value in {"Accept-Encoding": "identity", "Accept-Language": "", "User-Agent": "Mozilla/5.0",
                                "Origin": "http://db1:4701", "Referer": "http://db1:4701/",
                                "Sec-Fetch-Site": "same-origin"}.items():
                self.assertEqual(status(cluster, "db1:4701", CLIENT | {name: value}), 403, name)
            self.assertEqual(status(cluster, "db1:4701", CLIENT | {"Accept-Language": "en"}, "/metrics"), 403)

    def test_ListOfNames_BindsProgramsToo(self):
        with Cluster(1, ["--http-hosts", "db1"]) as cluster:
            self.assertEqual([status(cluster, host, CLIENT) for host in ("db1:4701", "db2:4701")], [200, 403])


if __name__ == "__main__":
    unittest.main()
