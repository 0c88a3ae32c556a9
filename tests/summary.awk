# Reads ctest's LastTest.log, and prints the ten slowest tests and the reasons for skipped tests.
# ctest itself does not notice when only some cases of one of its tests are skipped.

/^[0-9]+\/[0-9]+ Test: / { name = $3 }
/^Test time = / { seconds[name] = $4 }
/^skipped because / { reasons[substr($0, length("skipped ") + 1)]++; skipped++ }

END {
    print "\nThe slowest tests:"
    fflush()
    slowest = "sort -rn | sed -n 1,10p"
    for (name in seconds) {
        printf "%7.1f s  %s\n", seconds[name], name | slowest
    }
    close(slowest)

    printf "\nSkipped test cases: %d\n", skipped
    for (reason in reasons) {
        printf "%7d  %s\n", reasons[reason], reason
    }
}
