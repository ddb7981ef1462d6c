package main

import (
	"cmp"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"syscall"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/credentials/insecure"

	"oxetcd.test/launcher"
)

const (
	heartbeatInterval = 100 * time.Millisecond
	electionTimeout   = 500 * time.Millisecond
)

// A member is a host, a volume, and the settings that its server starts with.
type member struct {
	name, address, volume, logPath string
	host                           *host
	disk                           disk

	release release
	// For --initial-cluster.
	peers                                       []*member
	isExisting, isForced, hasPriority, hasMoved bool
	// The --initial-cluster that etcdctl has printed for it, which replaces `peers`.
	printedCluster string
	// Nil while the operator keeps it stopped.
	supervisor *supervisor

	connection  *grpc.ClientConn
	kv          pb.KVClient
	cluster     pb.ClusterClient
	maintenance pb.MaintenanceClient
}

// addMember provisions a host. `label` names its log and its volume.
func (r *run) addMember(name, label string) (m *member, err error) {
	m = &member{name: name, volume: filepath.Join(r.data, label), logPath: filepath.Join(r.logs, label+".log"), release: current}
	r.provisioned = append(r.provisioned, m)
	if m.host, m.address, err = r.network.addHost(); err != nil {
		return nil, err
	}
	if err := m.host.do(m.disk.attach); err != nil {
		return nil, err
	}
	redial := backoff.Config{BaseDelay: pollInterval, Multiplier: 1, MaxDelay: pollInterval}
	m.connection, err = grpc.NewClient("passthrough:///"+m.address+":2379", grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithContextDialer(r.network.dial), grpc.WithDisableRetry(),
		grpc.WithConnectParams(grpc.ConnectParams{Backoff: redial, MinConnectTimeout: requestTimeout}))
	m.kv, m.cluster, m.maintenance = pb.NewKVClient(m.connection), pb.NewClusterClient(m.connection), pb.NewMaintenanceClient(m.connection)
	return m, err
}

// close undoes as much of addMember and start as has happened.
func (m *member) close() {
	if m.supervisor != nil {
		m.supervisor.stop(syscall.SIGKILL)
	}
	if m.connection != nil {
		_ = m.connection.Close()
	}
}

func (m *member) String() string    { return m.name + "@" + m.address }
func (m *member) clientURL() string { return "http://" + m.address + ":2379" }

const movedPort = ":2381"

func (m *member) peerURL() string {
	if m.hasMoved {
		return "http://" + m.address + movedPort
	}
	return "http://" + m.address + ":2380"
}

func (m *member) settings() launcher.Member {
	return launcher.Member{Name: m.name, DataDir: m.volume, ClientURL: m.clientURL(), PeerURL: m.peerURL()}
}

func (m *member) initialCluster() string {
	var peers launcher.Cluster
	for _, peer := range m.peers {
		peers = append(peers, peer.settings())
	}
	return cmp.Or(m.printedCluster, peers.InitialCluster())
}

func (r *run) tokenFlag() string {
	return fmt.Sprint("--initial-cluster-token=token-", r.token)
}

func (r *run) command(m *member) launcher.Command {
	server := r.lineup[m.release]
	words := append([]string{server.etcd, r.tokenFlag(), fmt.Sprint("--heartbeat-interval=", heartbeatInterval.Milliseconds()),
		fmt.Sprint("--election-timeout=", electionTimeout.Milliseconds())}, m.settings().Flags(m.initialCluster())...)
	add := func(isWanted bool, flags ...string) {
		if isWanted {
			words = append(words, flags...)
		}
	}
	isTested := m.release == current && !server.isGo
	add(m.isExisting, "--initial-cluster-state=existing")
	add(m.isForced, "--force-new-cluster")
	add(r.plan.hasShortLog, "--snapshot-count=8", "--snapshot-catchup-entries=4")
	add(isTested && r.plan.hasAutoRejoin, "--auto-rejoin", "--auto-rejoin-removed")
	add(isTested && m.hasPriority, "--leader-priority=1")
	return launcher.Command{Args: words, LogPath: m.logPath, OnThread: m.host.do}
}

// start leaves a member alone that runs already.
func (r *run) start(members ...*member) {
	for _, m := range members {
		if m.supervisor == nil && r.does("start %v with %s", m, m.release) {
			m.supervisor = supervise(r.command(m), r.abort)
		}
	}
}

func (r *run) stop(signal syscall.Signal, members ...*member) {
	for _, m := range members {
		if m.supervisor != nil && r.does("stop %v: %v", m, signal) {
			m.supervisor.stop(signal)
			m.supervisor = nil
		}
	}
}

// empty deletes the data of stopped members. A new host gets the tested build.
func (r *run) empty(members ...*member) {
	for _, m := range members {
		if r.does("wipe %v", m) {
			r.abort(os.RemoveAll(m.volume))
			m.release, m.printedCluster = current, ""
		}
	}
}

// copyVolume pauses the server, so that the copy is what a crash would have left.
func (r *run) copyVolume(m *member, destination string) {
	if !r.does("copy the volume of %v", m) {
		return
	}
	if m.supervisor != nil {
		m.supervisor.signal(syscall.SIGSTOP)
		defer m.supervisor.signal(syscall.SIGCONT)
	}
	r.abort(os.RemoveAll(destination))
	r.abort(r.network.operator.run(exec.Command("cp", "--archive", "--sparse=always", m.volume, destination)))
}

// confirmForcing does what oxetcd asks for if the member's previous start had --force-new-cluster too.
func (m *member) confirmForcing() {
	_ = os.Remove(filepath.Join(m.volume, "member", "forced"))
}

var fatalLine = regexp.MustCompile(`(?m)^(?:\{"level":"(?:fatal|panic)".*?"msg":|panic: )(.*)`)

// lastExit describes the exits of the server since the operator started it.
func (m *member) lastExit() string {
	if m.supervisor == nil || m.supervisor.exits.Load() == 0 {
		return ""
	}
	log, _ := os.ReadFile(m.logPath)
	text := fmt.Sprintf("it exited %d times", m.supervisor.exits.Load())
	if lines := fatalLine.FindAllSubmatch(log, -1); len(lines) > 0 {
		text += fmt.Sprintf(": %.500s", lines[len(lines)-1][1])
	}
	return text
}
