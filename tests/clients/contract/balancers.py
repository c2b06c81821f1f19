"""nginx and HAProxy in front of the members: round robin without health checks, and TCP mode for native clients.

Each client has an address and a rotation of its own. With TLS, the balancer terminates it.
"""

import contextlib
import os
import shutil
import socket
import subprocess
from pathlib import Path

from harness import eventually

from .clients import CLIENTS, NATIVE

PORT = 4701
FRONTS = {client: f"127.0.4.{number}" for number, client in enumerate(CLIENTS, 1)}
STREAM_MODULE = Path("/usr/lib/nginx/modules/ngx_stream_module.so")


def find(program):
    return shutil.which(program, path=f"{os.environ['PATH']}:/usr/sbin")


class Balancer:
    def __init__(self, directory, members, surroundings):
        self.directory, self.members, self.surroundings = directory, members, surroundings
        self.process = None

    def restart(self, failing=False):
        """A failing balancer responds with its own pages for 500, 502 and 504, and closes TCP connections."""
        if self.process is not None:
            self.process.kill()
            self.process.wait()
        (self.directory / "balancer.conf").write_text("\n".join(self.configuration(failing)) + "\n")
        self.process = subprocess.Popen(self.command(), cwd=self.directory, start_new_session=True)
        # A handshake for each request can need half a processor. With less, the retries keep the balancer overloaded.
        with contextlib.suppress(OSError):  # it needs root; Linux may divide the processors by session first
            os.setpriority(os.PRIO_PROCESS, self.process.pid, -20)
            Path(f"/proc/{self.process.pid}/autogroup").write_text("-10")
        for host in FRONTS.values():
            eventually("the balancer listens", lambda: socket.create_connection((host, PORT))).close()


class Nginx(Balancer):
    @staticmethod
    def missing():
        return None if find("nginx") and STREAM_MODULE.exists() else "nginx and its stream module"

    def command(self):
        return [find("nginx"), "-p", self.directory, "-e", "stderr", "-c", "balancer.conf"]

    def configuration(self, failing):
        yield f"load_module {STREAM_MODULE}; daemon off; master_process off; user root; pid nginx.pid;"
        yield "error_log stderr emerg; events { worker_connections 1000; }"
        yield "stream {"
        for client in NATIVE:
            yield from self.server(client, 'return "";' if failing else f"proxy_pass {client};")
        yield "} http { access_log off;"
        yield from (f"{kind}_temp_path nginx;" for kind in ("client_body", "proxy", "fastcgi", "uwsgi", "scgi"))
        yield "proxy_set_header Host $http_host; proxy_http_version 1.1; proxy_buffering off; proxy_read_timeout 1h;"
        if not self.surroundings.keep_alive:
            yield "keepalive_timeout 0;"
        errors = "if ($request_id ~ ^[0-4]) { return 502; } if ($request_id ~ ^[5-9]) { return 504; } return 500;"
        for client in FRONTS.keys() - NATIVE:
            yield from self.server(client, errors if failing else f"location / {{ proxy_pass http://{client}; }}")
        yield "}"

    def server(self, client, action):
        # By default nginx avoids a failed member for 10 s, which would prolong every outage.
        yield f"upstream {client} {{ {' '.join(f'server {member} max_fails=0;' for member in self.members)} }}"
        tls = ("ssl; ssl_certificate balancer.pem; ssl_certificate_key balancer.pem; ssl_client_certificate both.crt;"
               "ssl_verify_client optional") if self.surroundings.tls else ""
        yield f"server {{ listen {FRONTS[client]}:{PORT} {tls}; {action} }}"


class Haproxy(Balancer):
    @staticmethod
    def missing():
        return None if find("haproxy") else "HAProxy"

    def command(self):
        return [find("haproxy"), "-db", "-f", "balancer.conf"]

    def configuration(self, failing):
        yield from ("global", "maxconn 400", "nbthread 1", "defaults", "balance roundrobin", "option redispatch 1",
                    "timeout connect 5s", "timeout client 1h", "timeout server 1h")
        tls = "ssl crt balancer.pem ca-file both.crt verify optional" if self.surroundings.tls else ""
        for client, host in FRONTS.items():
            yield from (f"listen {client}", f"bind {host}:{PORT} {tls}")
            yield from (f"server n{number} {member}" for number, member in enumerate(self.members, 1))
            if client in NATIVE:
                yield "tcp-request connection reject" if failing else ""
                continue
            yield from ("mode http", "option http-keep-alive" if self.surroundings.keep_alive else "option httpclose")
            if failing:
                for status, one_in in (502, 3), (504, 2), (500, 1):
                    yield f"http-request deny deny_status {status} if {{ rand({one_in}) eq 0 }}"
