# Starts three members and replaces the second, with the commands that an operator types. Runs in a directory
# with bin/etcd and bin/etcdctl; what it prints is checked by walkthrough.rs.
ip link set lo up
mkdir etcd_cluster
cd etcd_cluster || exit 1
etcd=../bin/etcd
etcdctl=../bin/etcdctl
export ETCDCTL_API=3
TOKEN=token-01
CLUSTER_STATE=new
NAME_1=m1
NAME_2=m2
NAME_3=m3
CLUSTER="${NAME_1}=http://127.0.0.1:2380,${NAME_2}=http://127.0.0.1:2382,${NAME_3}=http://127.0.0.1:2384"
ENDPOINTS=127.0.0.1:2379,127.0.0.1:2381,127.0.0.1:2383

member() {
    $etcd --data-dir=data"$1" --name m"$1" \
        --initial-advertise-peer-urls http://127.0.0.1:"$2" --listen-peer-urls http://127.0.0.1:"$2" \
        --advertise-client-urls http://127.0.0.1:"$3" --listen-client-urls http://127.0.0.1:"$3" \
        --initial-cluster "$CLUSTER" \
        --initial-cluster-state "$CLUSTER_STATE" --initial-cluster-token "$TOKEN" 2>log"$1" &
}
# Prints the output of the first attempt that succeeds. A change of members is rejected until the others have been connected for 5 s.
retry() {
    until output=$("$@"); do sleep 0.2; done
    echo "$output"
}

member 1 2380 2379
member 2 2382 2381
m2=$!
member 3 2384 2383
retry $etcdctl --endpoints=$ENDPOINTS endpoint health >&2
$etcdctl --endpoints=$ENDPOINTS member list
echo "client used endpoints:"
echo "$ENDPOINTS"

EP=$ENDPOINTS
ec() { ../bin/etcdctl --endpoints=$EP "$@"; }
ec put foo "Hello, World"
ec get foo
m2_id=$(ec member list | grep m2 | awk -F ',' '{print $1}')
retry ec member remove "$m2_id"
wait $m2
echo "m2 ended with $?"
retry ec member list
# The new ID depends on the time, and is padded with spaces to 16 characters.
retry ../bin/etcdctl --endpoints=127.0.0.1:2379,127.0.0.1:2383 member add m4 --peer-urls=http://127.0.0.1:2386 |
    sed -E 's/^Member [ 0-9a-f]{16} added/Member ID added/'
CLUSTER="m1=http://127.0.0.1:2380,m4=http://127.0.0.1:2386,m3=http://127.0.0.1:2384"
CLUSTER_STATE=existing
member 4 2386 2385
EP=127.0.0.1:2385 retry ec endpoint health >&2
ec member list | sed 's/^[0-9a-f]*, started, m4/ID, started, m4/' | sort
EP=127.0.0.1:2385 ec get foo
