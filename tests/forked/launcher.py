"""Hands this process's arguments, streams and signals to a fork of `server.py`, and ends as that fork does."""

# `signal` and `socket` import `enum`, which would double this program's run time.
import _signal
import _socket
import marshal
import os
import struct
import sys

MODULES = {
    "hourglass": "hourglass.cli",
    "fork-server": "hourglass.localnet.fork_server",
    "trial-load": "agent.releases.trial_load",
}

folder, name = os.path.split(os.path.realpath(sys.argv[0]))
umask = os.umask(0)
os.umask(umask)
request = {
    "module": MODULES[name],
    "arguments": sys.argv[1:],
    "environment": dict(os.environ),
    "folder": os.getcwd(),
    "group": os.getpgrp(),
    "umask": umask,
}
server = _socket.socket(_socket.AF_UNIX)
server.connect(os.path.join(folder, "socket"))
server.sendmsg([b"\0"], [(_socket.SOL_SOCKET, _socket.SCM_RIGHTS, struct.pack("3i", 0, 1, 2))])
server.sendall(marshal.dumps(request))
with open(server.fileno(), "rb", closefd=False) as responses:
    # The server names an interpreter if a fork would behave differently from a new process.
    if interpreter := responses.readline().rstrip(b"\n"):
        os.execv(interpreter, [interpreter, "-P", "-m", MODULES[name], *sys.argv[1:]])
    forwarded = (_signal.SIGINT, _signal.SIGTERM, _signal.SIGHUP)
    for number in forwarded:
        _signal.signal(number, lambda received, _: server.send(bytes([received])))
    code = int(responses.readline() or -_signal.SIGKILL)
if code < 0:
    for number in forwarded:
        _signal.signal(number, _signal.SIG_DFL)
    os.kill(os.getpid(), -code)
os._exit(code)
