#!/bin/bash
# A CNI IPAM plugin that makes stale DNS records lead to other pods: a pod gets the most recently freed address, except
# the one that its predecessor of the same namespace and name had.
set -euo pipefail
# The network configuration has nothing for this plugin.
cat >/dev/null

# free: the freed addresses, oldest first. count: how many were ever used.
# sandboxes/ID: "ADDRESS POD" while it runs. pods/POD: its latest address.
mkdir -p /run/ipam/{sandboxes,pods}
cd /run/ipam
exec 9>lock
flock 9
[ -e count ] || { : >free && echo 0 >count; }
sandbox=sandboxes/${CNI_CONTAINERID:-}

argument() { [[ ";$CNI_ARGS" =~ \;$1=([^;]+) ]] && echo "${BASH_REMATCH[1]}"; }

record() { echo "$(date -u +%FT%T.%3NZ) $address $1 $pod" >>/var/log/addresses.log; }

allocate() {
    local count
    pod=$(argument K8S_POD_NAMESPACE)/$(argument K8S_POD_NAME)
    mkdir -p "pods/${pod%/*}"
    : >>"pods/$pod"
    if address=$(grep -vxFf "pods/$pod" free | tail -n 1); then
        sed -i "/^${address//./\\.}\$/d" free
        record "reused by"
    else
        count=$(<count)
        echo $((count + 1)) >count
        address=10.88.$((count / 250)).$((count % 250 + 2))
        record "first used by"
    fi
    echo "$address" >"pods/$pod"
    echo "$address $pod" >"$sandbox"
}

case $CNI_COMMAND in
ADD)
    allocate
    exec 9>&-
    # The MAC address follows from the IP address, so no neighbor has a stale ARP entry.
    IFS=. read -ra octets <<<"$address"
    nsenter --net="$CNI_NETNS" ip link set "$CNI_IFNAME" address "02:00$(printf ':%02x' "${octets[@]}")"
    echo "{\"cniVersion\": \"0.4.0\", \"ips\": [{\"version\": \"4\", \"address\": \"$address/16\"}]}"
    ;;
DEL)
    # The runtime may repeat it, or send it after an ADD that failed.
    [ -e "$sandbox" ] || exit 0
    read -r address pod <"$sandbox"
    rm "$sandbox"
    echo "$address" >>free
    record "freed by"
    ;;
CHECK) [ -e "$sandbox" ] ;;
VERSION) echo '{"cniVersion": "0.4.0", "supportedVersions": ["0.4.0"]}' ;;
esac
