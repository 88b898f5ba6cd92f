#!/usr/bin/env bash
# Shows that an etcd leader that resumes after a pause revokes leases that were renewed through its successor.
#
# Usage: resumed-leader.sh [three client ports, three peer ports]. It needs only etcd and etcdctl.
# Exit status: 1 if live leases were revoked, 0 if none was in ten pauses, 2 if the setup failed.
#
# The resumed member finds the leases expired by its own clock, and proposes their revocation. By then it follows the
# new leader, which commits the proposals. revokeExpiredLeases guards against that with ensureLeadership, but since
# pull request 18439 the guard passes if isActive sees a recent tick, and a resumed process ticks immediately.
set -u
export ETCDCTL_API=3
ttl=15
[ $# -gt 0 ] || set -- 12379 22379 32379 12380 22380 32380
urls=("${@/#/http://127.0.0.1:}")
data=$(mktemp -d)
pids=()
trap '{ kill -KILL "${pids[@]}"; wait; } 2>/dev/null; rm -rf "$data"' EXIT

ctl() { etcdctl --endpoints "${urls[$1]}" "${@:2}"; }
fail() { echo "setup failed: $1"; exit 2; }

renew_for_seconds() {
    local end=$((SECONDS + $1))
    while [ $SECONDS -lt $end ]; do
        sleep 2
        for lease in "${leases[@]}"; do
            ctl "$follower" lease keep-alive --once "$lease" &>/dev/null
        done
    done
}

count_revoked() {
    alive=$(ctl "$follower" lease list) || return
    printf '%s\n' "${leases[@]}" | grep -cvxF "$alive" || true
}

for i in 0 1 2; do
    etcd --name "m$i" --data-dir "$data/m$i" --initial-cluster "m0=${urls[3]},m1=${urls[4]},m2=${urls[5]}" \
        --listen-client-urls "${urls[i]}" --advertise-client-urls "${urls[i]}" \
        --listen-peer-urls "${urls[i + 3]}" --initial-advertise-peer-urls "${urls[i + 3]}" &>"$data/m$i.log" &
    pids+=($!)
done

for pause in {1..10}; do
    ctl 0 --dial-timeout 30s --command-timeout 30s put ready yes >/dev/null || fail "the cluster is unavailable"
    leader=
    for i in 0 1 2; do
        [ "$(ctl $i endpoint status | cut -d, -f5)" != " true" ] || leader=$i
    done
    [ -n "$leader" ] || fail "there is no leader"
    follower=$(((leader + 1) % 3))
    mapfile -t leases < <(for _ in {1..20}; do ctl $follower lease grant $ttl | cut -d' ' -f2; done)

    kill -STOP "${pids[leader]}"
    renew_for_seconds $((ttl + 1))
    [ "$(count_revoked)" -eq 0 ] || fail "a lease expired during the pause"
    kill -CONT "${pids[leader]}"
    # If the member proposes before it steps down, 16 proposals are lost, and the rest follow after a timeout of 7 s.
    renew_for_seconds 9

    revoked=$(count_revoked) || fail "the leases could not be listed"
    echo "$(etcd --version | head -n 1), pause $pause: $revoked of 20 live leases were revoked"
    [ "$revoked" -eq 0 ] || exit 1
done
