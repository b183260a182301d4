# shellcheck shell=bash
# Adds the names of a cluster's topics and groups to the generated completion.
_ottla_with_names() {
    _ottla "$@"
    local current=${COMP_WORDS[COMP_CWORD]} previous=${COMP_WORDS[COMP_CWORD - 1]} kind name words index options=()
    case "${COMP_WORDS[1]} $previous" in
        *" --topic" | "consume consume" | "produce produce") kind=topics ;;
        topics\ describe | topics\ delete | topics\ delete-records | topics\ add-partitions | topics\ set-replication-factor) kind=topics ;;
        *" --group" | groups\ describe | groups\ lag | groups\ delete | groups\ reset-offsets | groups\ skip) kind=groups ;;
        *) return ;;
    esac
    [[ $current != -* ]] || return 0
    # COMP_WORDS has split host:port at the colon.
    read -ra words <<<"$COMP_LINE"
    for index in "${!words[@]}"; do
        case ${words[index]} in
            -b | --bootstrap-server | --command-config | --profile) options+=("${words[index]}" "${words[index + 1]-}") ;;
            --bootstrap-server=* | --command-config=* | --profile=*) options+=("${words[index]}") ;;
        esac
    done
    # Clients choose the names, so they must never reach `compgen -W`, which would expand them.
    COMPREPLY=()
    while read -r name _; do
        if [[ $name == "$current"* ]]; then COMPREPLY+=("$(printf %q "$name")"); fi
    done < <("$1" "$kind" list "${options[@]}" 2>/dev/null </dev/null | tail -n +2)
}
complete -F _ottla_with_names -o bashdefault -o default ottla
