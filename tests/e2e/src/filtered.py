"""filtered.py PROGRAM ARGUMENT...: runs it as systemd does with SystemCallFilter=@system-service and ~@resources @privileged."""

import ctypes
import os
import subprocess
import sys

KILL_PROCESS, ALLOW = 0x80000000, 0x7FFF0000

groups = {}
for line in subprocess.check_output(["systemd-analyze", "syscall-filter"], text=True, stderr=subprocess.DEVNULL).splitlines():
    if line.startswith("@"):
        members = groups[line.strip()] = []
    elif line.strip() and not line.strip().startswith("#"):
        members.append(line.strip())


def expand(name):
    return set().union(*map(expand, groups[name])) if name in groups else {name}


seccomp = ctypes.CDLL("libseccomp.so.2")
seccomp.seccomp_init.restype = ctypes.c_void_p
context = ctypes.c_void_p(seccomp.seccomp_init(ctypes.c_uint32(KILL_PROCESS)))
for call in expand("@system-service") - expand("@resources") - expand("@privileged"):
    seccomp.seccomp_rule_add(context, ALLOW, seccomp.seccomp_syscall_resolve_name(call.encode()), 0)
assert seccomp.seccomp_load(context) == 0
os.execv(sys.argv[1], sys.argv[1:])
