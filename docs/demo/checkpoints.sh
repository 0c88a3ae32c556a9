# shellcheck shell=bash
# The word counts of docker/demo: one with a checkpoint halfway through, and one while a node stops.

# shellcheck source=docs/demo/words.sh
source "$(dirname "${BASH_SOURCE[0]}")/words.sh"

count_at() {
    on "$1" recv "$stage" --marks --quiet --timeout 30s 2>"$work/$1.marks" |
        sort | uniq -c >"$work/$1.counts"
}

# run STAGE COMMAND...: the whole text, and what is to happen half-way.
run() {
    local node source sinks=()
    stage=$1
    for node in "${nodes[@]}"; do
        count_at "$node" &
        sinks+=($!)
    done
    on a send "$stage" --sinks 3 --timeout 30s --output json \
        <"$work/pipe" >"$work/sent" &
    source=$!
    feed "${@:2}"
    wait "$source" || fail "the source failed"
    for node in "${nodes[@]}"; do
        wait "${sinks[0]}" ||
            fail "the sink at $node failed: $(cat "$work/$node.marks")"
        sinks=("${sinks[@]:1}")
    done
}

checkpoint() {
    on b barrier >"$work/barrier" || fail "$(cat "$work/barrier")"
}

stop_gamma() {
    terminate c
    eventually "gamma has not handed over its keys" grep ' committed, ' "$work/c.marks"
}

# field NAME FILE: a number in a JSON object.
field() {
    sed -n "s/.*\"$1\": *\"*\([0-9]*\).*/\1/p" "$2"
}

# The last "epoch 5 committed, 1,204 records before it" of a sink, as a number.
before_cut() {
    sed -n 's/.* committed, \([0-9,]*\) record.*/\1/p' "$work/$1.marks" |
        tail -n 1 | tr -d ,
}

print_row() {
    printf '  %-12s %14s %14s %16s\n' "$@"
}

# Prints the counts of each node, and leaves the number of records before the cut in $all_before.
print_shares() {
    local node words records before all_words all_records=0
    all_words=$(awk '{ print $2 }' "$work"/[abc].counts | sort -u | wc -l)
    all_before=0
    print_row node 'distinct words' records 'at checkpoint'
    for node in "${nodes[@]}"; do
        read -r words records < <(awk '{ sum += $1 }
            END { printf "%d %d\n", NR, sum }' "$work/$node.counts")
        before=$(before_cut "$node")
        print_row "${name[$node]}" "$(commas "$words")" \
            "$(commas "$records")" "$(commas "${before:--}")"
        all_records=$((all_records + records))
        all_before=$((all_before + ${before:-0}))
    done
    print_row 'all three' "$(commas "$all_words")" "$(commas "$all_records")" \
        "$(commas "$all_before")"
}

# What stands before the cut is what had been read, as all of them say.
check_cut() {
    local committed
    committed=$(field committed_records "$work/sent")
    ((all_before == half && committed == half)) ||
        fail "$(commas "$half") records had been read; the source says" \
            "$(commas "${committed:-0}"), the sinks $(commas "$all_before")"
    echo
    echo "  The checkpoint covers exactly the $(commas "$half") records that alpha had read."
}

words_at_two() {
    awk '{ print $2 }' "$work"/[abc].counts | sort | uniq -d
}

check_handover() {
    local records moved
    records=$(awk '{ sum += $1 } END { printf "%d", sum }' "$work/c.counts")
    moved=$(words_at_two | wc -l)
    [[ $records != 0 && $records == "$(before_cut c)" ]] ||
        fail "gamma's count of $(commas "$records") records did not stop at the checkpoint"
    ((moved > 0)) || fail "no word moved from gamma to another node"
    echo
    echo "  $(commas "$moved") words moved to another node, so their two" \
        "partial counts are added up."
}

# count_words [FILE...]
count_words() {
    step "Count words on all three nodes"
    explain "A source on alpha sends the text, one word per record, to the stage \"words\"." \
        "The word is the record's key, so all copies of a word reach the same node, and" \
        "each node can count its share on its own. Halfway through, a checkpoint records" \
        "how far every node has got. The command for that is called \"weft barrier\", but it" \
        "is unrelated to the barriers of peers. It prints the checkpoint's number, or" \
        "epoch. Epochs always increase, but may skip numbers."
    echo "  on each node   weft recv words --marks | sort | uniq -c"
    echo "  on alpha       weft send words --sinks 3 < text"
    run words checkpoint
    echo "  halfway        weft barrier"
    echo "                 $(cat "$work/barrier")"
    echo
    print_shares
    check_cut
    [[ -z $(words_at_two) ]] || fail "these words were counted on two nodes:" \
        "$(words_at_two | head -n 5 | tr '\n' ' ')"
    compare

    step "Shut down a node in the middle of the job"
    explain "The same job runs again, and gamma receives SIGTERM halfway through. It" \
        "finishes the records that it has, and hands its keys to alpha and beta at a" \
        "checkpoint. You should see gamma's count stop there, with no record lost."
    pad_text "$@"
    run again stop_gamma
    print_shares
    check_handover
    compare
}
