# Reads ctest's LastTest.log, and prints the ten slowest tests, the ten end-to-end tests that have
# used the most processor time, and the reasons for skipped tests. ctest itself does not notice when
# only some cases of one of its tests are skipped.

/^[0-9]+\/[0-9]+ Test: / { name = $3 }
/^Test time = / { seconds[name] = $4 }
/^processor time: / { processor_seconds[name] = $3 }
/^skipped because / { reasons[substr($0, length("skipped ") + 1)]++; skipped++ }

function print_largest(title, times,    test, largest) {
    print "\n" title
    fflush()
    largest = "sort -rn | sed -n 1,10p"
    for (test in times) {
        printf "%7.1f s  %s\n", times[test], test | largest
    }
    close(largest)
}

END {
    print_largest("The slowest tests:", seconds)
    print_largest("The most processor time, among end-to-end tests:", processor_seconds)

    printf "\nSkipped test cases: %d\n", skipped
    for (reason in reasons) {
        printf "%7d  %s\n", reasons[reason], reason
    }
}
