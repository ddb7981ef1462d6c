# Three members and clients that know each other from DNS only, in a network of their own. Arguments: etcd, etcdctl, and the
# Java client.
# Runs in an empty directory.
set -eu
etcd=$1 etcdctl=$2 java_client=$3
ip link set lo up
echo "nameserver 127.0.0.53" >resolv.conf
mount --bind resolv.conf /etc/resolv.conf
trap 'kill $(jobs -p) 2>/dev/null; wait' EXIT

records=""
for number in 1 2 3; do
    records="$records --address=/m$number.example.test/127.0.0.$number"
    records="$records --srv-host=_etcd-server-blue._tcp.example.test,m$number.example.test,2380"
    records="$records --srv-host=_etcd-client-blue._tcp.example.test,m$number.example.test,2379"
done
# shellcheck disable=SC2086
dnsmasq --no-daemon --no-resolv --no-hosts --conf-file=/dev/null --pid-file \
    --listen-address=127.0.0.53 --bind-interfaces $records 2>log.dns &
until getent hosts m3.example.test >/dev/null; do sleep 0.05; done
for number in 1 2 3; do
    $etcd --name "m$number" --data-dir "data$number" --discovery-srv example.test --discovery-srv-name blue \
        --initial-advertise-peer-urls "http://m$number.example.test:2380" \
        --listen-peer-urls "http://127.0.0.$number:2380" \
        --advertise-client-urls "http://m$number.example.test:2379" \
        --listen-client-urls "http://127.0.0.$number:2379" 2>"log.$number" &
done

client="$etcdctl --discovery-srv example.test --discovery-srv-name blue"
until $client put k v --command-timeout=1s >/dev/null 2>&1; do sleep 0.1; done
$client get k
# A member publishes its client URL some time after the first election.
until [ "$($client member list | grep -c :2379)" = 3 ]; do sleep 0.1; done
$client member list
test "$($client endpoint status --command-timeout=60s | cut -d, -f1)" = 127.0.0.1:2379
$java_client dns+srv:///_etcd-client-blue._tcp.example.test 2>log.java
port=23790
for proxy in gateway grpc-proxy; do
    port=$((port + 1)) door=127.0.0.9:$port
    $etcd $proxy start --discovery-srv example.test --discovery-srv-name blue --insecure-discovery \
        --listen-addr "$door" 2>"log.$proxy" &
    until $etcdctl --endpoints "$door" get k --command-timeout=1s 2>/dev/null; do sleep 0.1; done
done
$etcdctl -d nowhere.test get k 2>&1 | tail -n 1 || true
