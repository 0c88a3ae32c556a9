# shellcheck shell=bash
# Completion for bash, made from the output of `weft --help`.

# In the help, each command and each flag begins an indented line.
_weft_commands() {
    weft "$@" --help 2>/dev/null |
        sed -n "/^usage:/,\$s/^  ${1:+$1 }\([a-z][a-z-]*\) .*/\1/p" | sort -u
}

# A command's help abbreviates the common flags in one line, and `weft --help` has their full names.
_weft_flags() {
    local help common
    help=$(weft "$@" --help 2>/dev/null)
    common=$(sed -n 's/^Common flags (.*): //p' <<<"$help" | tr ' ' '|')
    {
        echo "$help"
        [[ -z $common ]] || weft --help | grep -E "^ +($common)[ ,]"
    } | sed -n 's/^  [ -][ a-zA-Z0-9][ ,] \(--[a-z-]*\) .*/\1/p'
}

# The settings for --set, from the output of `check-config --show`.
_weft_settings() {
    weft check-config --show /dev/null 2>/dev/null | awk '
        /^\[/ { section = substr($0, 2, length($0) - 2) }
        /^[a-z]/ { print section "." $1 "=" }' | sort -u
}

# Prints the words of the command on the line so far, without flags and their values.
_weft_command() {
    local word
    while (($#)); do
        word=$1
        shift
        case $word in
        -[csSo] | --config | --set | --socket | --output | --timeout)
            shift || return 0
            ;;
        -*) ;;
        kv | keys | forget)
            echo "$word"
            ;;
        *)
            echo "$word"
            return
            ;;
        esac
    done
}

_weft() {
    local word=$2 previous=$3 command choices=''
    mapfile -t command < <(
        _weft_command "${COMP_WORDS[@]:1:COMP_CWORD-1}"
    )
    case $previous in
    -o | --output) choices='text json' ;;
    -s | --set)
        choices=$(_weft_settings)
        compopt -o nospace
        ;;
    -[cS] | --config | --socket | --timeout | --max-bytes | --until | --only | --seed | --runs) ;;
    *)
        if [[ $word == -* ]]; then
            choices=$(_weft_flags "${command[@]}")
        elif [[ ${#command[@]} == 0 || ${command[*]} == @(kv|keys|forget) ]]; then
            choices=$(_weft_commands "${command[@]}")
        fi
        ;;
    esac
    mapfile -t COMPREPLY < <(compgen -W "$choices" -- "$word")
}

complete -o default -F _weft weft
