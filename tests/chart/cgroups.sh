# shellcheck shell=bash
# The cgroups of node.sh, for v1 and v2. NODE_CGROUPS has a line "CONTROLLERS DIRECTORY" for each hierarchy.
#
# cgroup_parents: prints such lines for the cgroups below which the node's belong.
# enter_cgroups COMMAND...: creates the node's cgroups and becomes COMMAND, in a cgroup namespace with them as its root.
# mount_cgroups: mounts them in that namespace.

if [ ! -e /sys/fs/cgroup/cgroup.controllers ]; then
    cgroup_parents() {
        while IFS=: read -r _ controllers path; do
            [ -z "$controllers" ] || echo "$controllers /sys/fs/cgroup/${controllers#name=}${path%/}"
        done </proc/self/cgroup
    }

    enter_cgroups() {
        while read -r controllers group; do
            mkdir "$group"
            if [ "$controllers" = cpuset ]; then
                for file in cpuset.cpus cpuset.mems; do cat "$group/../$file" >"$group/$file"; done
            fi
            # Other work on the machine must not look like a write stall.
            [ ! -e "$group/cpu.shares" ] || echo 65536 >"$group/cpu.shares"
            echo "$BASHPID" >"$group/cgroup.procs"
        done <<<"$NODE_CGROUPS"
        exec unshare --cgroup "$@"
    }

    mount_cgroups() {
        mount -t tmpfs none /sys/fs/cgroup
        while read -r controllers _; do
            mkdir "/sys/fs/cgroup/${controllers#name=}"
            mount -t cgroup -o "${controllers/#name=/none,name=}" none "/sys/fs/cgroup/${controllers#name=}"
        done <<<"$NODE_CGROUPS"
    }
else
    v2_controllers="+cpu +cpuset +io +memory +pids"

    # Not the cgroup of this process: only the root can both have processes and enable controllers for its children.
    cgroup_parents() { echo "unified /sys/fs/cgroup"; }

    enter_cgroups() {
        local group=${NODE_CGROUPS#* }
        # They stay enabled, because other cgroups may come to use them.
        if ! echo "$v2_controllers" >/sys/fs/cgroup/cgroup.subtree_control; then
            echo "cannot enable $v2_controllers in the root cgroup; a container needs --privileged --cgroupns=host" >&2
            exit 1
        fi
        mkdir "$group" "$group/system"
        # 64 times the default, as in v1.
        echo 6400 >"$group/cpu.weight"
        echo "$BASHPID" >"$group/cgroup.procs"
        # The namespace's root must be empty again before it can enable controllers for the pods.
        # shellcheck disable=SC2016 # expanded by that shell
        exec unshare --cgroup sh -c 'echo $$ >"$0" && exec "$@"' "$group/system/cgroup.procs" "$@"
    }

    mount_cgroups() {
        mount -t cgroup2 none /sys/fs/cgroup
        echo "$v2_controllers" >/sys/fs/cgroup/cgroup.subtree_control
    }
fi
