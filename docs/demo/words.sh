# shellcheck shell=bash
# A guided tour that checks each of its claims. It shows how three nodes find each other, and how
# peers stream while one of them moves. This file has that first step, and the functions with which
# later steps count the words of a text.
#
# docs/demo/loopback and docker/demo source this and say where the nodes live:
#   start_nodes, stop_nodes, show_logs
#   on NODE ARGS...           runs `weft ARGS` beside that node
#   run_peer NODE             replaces the shell with docs/examples/peers, beside that node
#   terminate NODE            sends it SIGTERM
#   await_exit NODE           waits for its exit, and succeeds if that was clean
#   start_on_port NODE PORT   starts it again with another TCP port
#   show_settings NODE        prints its seeds and addresses
#   log_of NODE               prints its log
# and then call `begin_demo [FILE...]`. $work is theirs too, and goes away at the end.

export LC_ALL=C # sort, uniq and tr must agree on what a byte is

nodes=(a b c)
declare -A name=([a]=alpha [b]=beta [c]=gamma) # as conf/ and compose.yaml say
manual=("$(dirname "${BASH_SOURCE[0]}")"/../{learn,operate,reference,sources-and-sinks}/*.md)
rounds=20 # One copy of the manual would pass too quickly to be seen.
declare -A id=([a]=1 [b]=2 [c]=3)
other_port=7772
has_examples=true # Whether the programs in C are available.
declare -A peers
stage='' # The stage of the current word count.

# Short, because the path of a socket has room for about 100 bytes.
work=$(mktemp -d /tmp/weft-demo.XXXXXX)
trap finish EXIT
trap 'exit 130' INT TERM

bold='' plain=''
if [[ -t 1 && -z ${NO_COLOR:-} ]]; then
    bold=$'\e[1m' plain=$'\e[0m'
fi

finish() {
    stop_nodes
    wait # the sinks end with their node
    rm -rf "$work"
}

say() {
    printf '\n%s%s%s\n' "$bold" "$*" "$plain"
}

step_number=0
step() {
    step_number=$((step_number + 1))
    say "Step $step_number: $1"
}

# Prints a paragraph of explanation, followed by an empty line.
explain() {
    printf '%s\n' "$*" | fold -s -w 76 | sed 's/ *$//; s/^/  /'
    echo
}

# show LABEL TEXT: prints a program's output beside a label, within 80 columns.
show() {
    printf '  %-14s ' "$1"
    fold -s -w 63 <<<"$2" | sed 's/ *$//; 2,$s/^/                 /'
}

fail() {
    printf '\n%s\n' "demo: $*" >&2
    show_logs >&2
    exit 1
}

commas() {
    local number=$1 tail=''
    while ((${#number} > 3)); do
        tail=,${number: -3}$tail
        number=${number:0:-3}
    done
    printf '%s' "$number$tail"
}

words_of() {
    cat -- "$@" | tr '[:upper:]' '[:lower:]' |
        tr -s '[:space:][:punct:][:cntrl:]' '\n' | sed '/^$/d'
}

# collect [FILE...]: makes the words of the files, or of Weft's manual, the text of the next steps.
collect() {
    local round
    if (($#)); then
        words_of "$@" >"$work/text"
    else
        words_of "${manual[@]}" >"$work/once"
        for ((round = 0; round < rounds; round++)); do
            cat "$work/once"
        done >"$work/text"
    fi
    [[ -s $work/text ]] || fail "there is no word in $*"
    half=$((($(wc -l <"$work/text") + 1) / 2)) # This is at least 1.
}

# Exit 1 is an answer as well: not ready yet.
answers() {
    local code=0
    on "$1" health >/dev/null 2>&1 || code=$?
    ((code <= 1))
}

await_nodes() {
    local node deadline=$((SECONDS + 20))
    for node in "${nodes[@]}"; do
        until answers "$node"; do
            ((SECONDS < deadline)) || fail "node $node does not answer"
            sleep 0.1
        done
    done
}

# --- discovery: gossip, the KV store and the first contact ---

# eventually COMPLAINT COMMAND...: repeats the command until it succeeds.
eventually() {
    local deadline=$((SECONDS + 20))
    until "${@:2}" >/dev/null 2>&1; do
        ((SECONDS < deadline)) || fail "$1"
        sleep 0.05
    done
}

# Prints the address of a node from alpha's copy of the KV store.
address_of() {
    on a kv get shuffle:addr --node "${id[$1]}"
}

gamma_has_moved() {
    [[ $(address_of c) == *:$other_port ]]
}

# Prints the message in which alpha has logged its first contact with an address.
contact_with() {
    log_of a | grep -o "first contact with .* at $1, .*shuffle:addr"
}

show_contact_with_gamma() {
    local address
    address=$(address_of c)
    eventually "alpha has logged no contact with $address" contact_with "$address"
    show "alpha logs" "$(contact_with "$address" | tail -n 1)"
}

# show_addresses FILE: prints the seeds and the ports in a configuration, each after its section.
show_addresses() {
    awk '/^\[/ { section = $0 } /^(seed|bind) *=/ { printf "    %-10s %s\n", section, $0 }' "$1"
}

show_gossip() {
    local node
    step "Start three nodes, which find each other and connect their programs"
    explain "The nodes alpha, beta and gamma find each other by gossip, starting from the" \
        "seeds. Each publishes its TCP address in the KV store, which gossip replicates."
    start_nodes
    show_settings a | sed 's/^/  /'
    await_nodes
    on a members --wait 3 --timeout 30s >/dev/null || fail "the nodes did not find each other"
    echo
    for node in "${nodes[@]}"; do
        [[ $(address_of "$node") == "$(on "$node" kv get shuffle:addr || echo none)" ]] ||
            fail "alpha does not know the address that ${name[$node]} has published"
        echo "  on alpha       weft kv get shuffle:addr --node ${id[$node]}  " \
            "$(address_of "$node") (${name[$node]})"
    done
}

# --- peers: a streaming count, while one of them moves ---

start_peer() {
    run_peer "$1" >"$work/$1.rounds" 2>"$work/$1.said" &
    peers[$1]=$!
}

# find_round NODE...: advances $barrier to a later one that exactly these peers have completed, and
# at which their counts add up to the 1,000 words of each sender. Fails if there is none yet.
find_round() {
    local node found files=()
    for node in "$@"; do
        files+=("$work/$node.rounds")
    done
    found=$(awk -v peers=$# -v after="$barrier" '
        $NF == "complete" && NF == 3 + 4 * peers && $2 + 0 > after {
            exact = 0
            for (i = 3; i < NF; i += 4) {
                words[$2, $(i + 3)] += $i
                exact += words[$2, $(i + 3)] == 1000
            }
            if (++reports[$2] == peers && exact == peers) {
                print $2 + 0
                exit
            }
        }' "${files[@]}")
    [[ -n $found ]] && barrier=$found
}

# show_round NODE...
show_round() {
    local node
    eventually "the counts of the peers on $* do not add up at any barrier" find_round "$@"
    for node in "$@"; do
        printf '  %-6s %s\n' "${name[$node]}:" "$(grep "^barrier $barrier:" "$work/$node.rounds")"
    done
}

show_peers() {
    local node barrier=0
    echo
    explain "A copy of docs/examples/peers/count.c starts beside each node. Every second, it" \
        "divides 1,000 words among its peers, and sends a barrier after them. The first" \
        "record or health probe for a peer looks up its address and connects."
    for node in "${nodes[@]}"; do
        start_peer "$node"
    done
    show_round a b c
    show_contact_with_gamma
    echo
    explain "Now gamma stops. The other two peers keep streaming, and share its words."
    terminate c
    await_exit c || fail "gamma did not shut down cleanly"
    ! wait "${peers[c]}" || fail "the peer on gamma did not report that its node has stopped"
    show_round a b
    echo
    explain "Then gamma returns on port $other_port, and the running peers reconnect by themselves."
    start_on_port c "$other_port"
    await_nodes
    start_peer c
    eventually "alpha has not learned gamma's new address" gamma_has_moved
    show_round a b c
    show_contact_with_gamma
    ! grep 'from node [12] may be missing' "$work"/[ab].said ||
        fail "words were lost between alpha and beta"
    kill -TERM "${peers[@]}"
    for node in "${nodes[@]}"; do
        wait "${peers[$node]}" || fail "the peer on ${name[$node]} failed"
    done
    echo
    echo "  Checked: at these barriers, the counts add up to 1,000 words from each peer."
}

# --- word counts: a sink on each node, and a source on alpha ---

# pad_text [FILE...]: lengthens the text if it is the user's, which may be a single word.
pad_text() {
    if (($#)); then
        explain "From here on, Weft's manual comes before and after your text, so that every" \
            "node has words on both sides of a fault."
        mv "$work/text" "$work/given"
        collect "${manual[@]}" "$work/given" "${manual[@]}"
    fi
}

# How much of the text node a has taken from its source.
read_so_far() {
    on a info --output json | tr -d ' \n' |
        sed -n "s/.*\"name\":\"$stage\"[^}]*\"records_in\":\([0-9]*\).*/\1/p"
}

has_read_all_given() {
    [[ $(read_so_far) == "$given" ]]
}

# give COUNT: writes further words to the source of `feed`, and waits until its node has them.
give() {
    sed -n "$((given + 1)),\$p; $((given + $1))q" "$work/text" >&"$pipe" ||
        fail "the source ended early"
    given=$((given + $1))
    eventually "alpha does not read what it was given" has_read_all_given
}

# feed COMMAND...: writes half of the text to the source, runs the command, and writes the rest.
feed() {
    local pipe given=0
    exec {pipe}>"$work/pipe"
    give "$half"
    "$@"
    tail -n "+$((given + 1))" "$work/text" >&"$pipe" || fail "the source ended early"
    exec {pipe}>&-
}

# One machine counts the same text; the three must have found just that.
compare() {
    sort "$work/text" | uniq -c | awk '{ print $2, $1 }' |
        sort >"$work/expected"
    awk '{ sum[$2] += $1 } END { for (word in sum) print word, sum[word] }' \
        "$work"/[abc].counts | sort >"$work/counted"
    if ! diff "$work/expected" "$work/counted" >"$work/difference"; then
        sed -n '1,20p' "$work/difference"
        fail "the counts differ (< one machine, > the cluster)"
    fi
    echo
    echo "  Checked: the counts of all $(commas "$(wc -l <"$work/expected")") distinct words" \
        "match a run on one machine."
}

# begin_demo [FILE...]: reads the text, and runs the first step.
begin_demo() {
    collect "$@"
    mkfifo "$work/pipe"
    exec </dev/null

    show_gossip
    if "$has_examples"; then
        show_peers
    fi
}
