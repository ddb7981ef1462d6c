#!/bin/sh
# Makes the README's picture, docs/images/doctor.svg, from a run of `etcdctl doctor` on the programs of ./build.
#
# Of three members on loopback, one is restarted on another peer port without `etcdctl member update`. The picture has
# doctor's whole output, with long lines wrapped. The script fails unless the command that doctor suggests heals the cluster.
# It needs script(1), because doctor colours its verdicts only on a terminal.
set -eu

root=$(cd "$(dirname "$0")/.." && pwd)
PATH=$root/bin:$PATH
# The ports are below those that the tests take.
host=127.0.0.1
ctl="etcdctl --endpoints=$host:11179"
cluster=m1=http://$host:11180,m2=http://$host:11280,m3=http://$host:11380
unset NO_COLOR

scratch=$(mktemp -d)
cd "$scratch"
stop() {
    for member; do
        [ -f "$member.pid" ] || continue
        pid=$(cat "$member.pid")
        rm "$member.pid"
        kill "$pid" || true
        wait "$pid" 2>/dev/null || true
    done
}
trap 'stop m1 m2 m3; rm -rf "$scratch"' EXIT
trap 'exit 1' INT TERM

# start NAME CLIENT_PORT PEER_PORT
start() {
    etcd --name "$1" --initial-cluster "$cluster" \
        --listen-client-urls "http://$host:$2" --advertise-client-urls "http://$host:$2" \
        --listen-peer-urls "http://$host:$3" --initial-advertise-peer-urls "http://$host:$3" 2>>"$1.log" &
    echo $! >"$1.pid"
}

# Runs doctor until its output, which is left in doctor.txt, has the text $1.
examine_until() {
    for _ in $(seq 30); do
        sleep 1
        # With a port taken, doctor would examine another program.
        for member in m1 m2 m3; do
            kill -0 "$(cat "$member.pid")" || { tail -n 1 "$member.log" >&2 && exit 1; }
        done
        TERM=xterm script -qc "$ctl doctor" /dev/null </dev/null | tr -d '\r' >doctor.txt
        if grep -q "$1" doctor.txt; then return; fi
    done
    echo "doctor never said \"$1\":" >&2
    cat doctor.txt >&2
    exit 1
}

# Draws terminal output. The picture has its own background, so it looks the same in light and dark themes.
draw() {
    awk -v columns=104 '
        function add(text) {
            gsub(/&/, "\\&amp;", text); gsub(/</, "\\&lt;", text); gsub(/>/, "\\&gt;", text)
            gsub(/\033\[1;31m/, "<tspan fill=\"#ff7b72\" font-weight=\"bold\">", text)
            gsub(/\033\[1;33m/, "<tspan fill=\"#e3b341\" font-weight=\"bold\">", text)
            gsub(/\033\[0m/, "</tspan>", text)
            rows++
            if (text != "") body = body "<text x=\"16\" y=\"" (10 + 19 * rows) "\" xml:space=\"preserve\">" text "</text>\n"
        }
        function width(text) { gsub(/\033\[[0-9;]*m/, "", text); return length(text) }
        {
            line = $0
            match(line, /^ */)
            indent = substr(line, 1, RLENGTH)
            while (width(line) > columns) {
                head = line
                while (width(head) > columns && sub(/ [^ ]*$/, "", head));
                add(head)
                line = indent substr(line, length(head) + 2)
            }
            add(line)
        }
        END {
            w = int(columns * 7.85) + 32; h = 19 * rows + 26
            print "<svg xmlns=\"http://www.w3.org/2000/svg\" width=\"" w "\" height=\"" h "\" viewBox=\"0 0 " w " " h "\" role=\"img\">"
            print "<title>etcdctl doctor finds a stale peer URL, and prints the command that corrects it</title>"
            print "<rect x=\"0.5\" y=\"0.5\" width=\"" (w - 1) "\" height=\"" (h - 1) "\" rx=\"6\" fill=\"#161b22\" stroke=\"#6e7681\"/>"
            print "<g fill=\"#e6edf3\" font-size=\"13\" font-family=\"Menlo, Consolas, DejaVu Sans Mono, Liberation Mono, monospace\">"
            print body "</g>\n</svg>"
        }'
}

start m1 11179 11180
start m2 11279 11280
start m3 11379 11380
examine_until healthy

stop m3
start m3 11379 11390
examine_until stale-peer-url
{ echo "\$ $ctl doctor" && cat doctor.txt; } | draw >doctor.svg

sh -c "$(grep 'etcdctl .* member update' doctor.txt)"
examine_until healthy
cp doctor.svg "$root/docs/images/doctor.svg"
