# Bash splits words at `=` and `:`, and replaces only the part after them.
_muster() {
    local line=${COMP_LINE:0:COMP_POINT}
    if [[ $line != *[=:]* ]]; then
        _clap_complete_muster "$@"
        return
    fi
    local word=${line##* } COMP_WORDS COMP_CWORD
    read -ra COMP_WORDS <<<"${line% *}"
    COMP_CWORD=${#COMP_WORDS[@]}
    COMP_WORDS+=("$word")
    _clap_complete_muster "$1" "$word"
    COMPREPLY=("${COMPREPLY[@]#"${word%"$2"}"}")
}
complete -o nospace -o bashdefault -F _muster muster
