# Completion of etcdsnap for bash 4 and later. Keys come from strangers, so this script evaluates nothing.

# Splits the line before the cursor into `words` and the last `word`, without their quotes. Sets `quote` and `escaped`
# if a quote or a backslash is still open. COMP_WORDS would keep the quotes, and split keys at `:` and `=`.
_etcdsnap_split() {
  local line=${COMP_LINE:0:COMP_POINT} at char started=
  for ((at = 0; at < ${#line}; at++)); do
    char=${line:at:1}
    if [[ $escaped ]]; then
      [[ $quote && $char != [\"\$\`\\] ]] && word+=\\
      word+=$char escaped=
    elif [[ $char == \\ && $quote != \' ]]; then
      escaped=1
    elif [[ $char == "$quote" ]]; then
      quote=
    elif [[ ! $quote && $char == [\'\"] ]]; then
      quote=$char
    elif [[ ! $quote && $char == [$' \t\n'] ]]; then
      [[ $word == \~/* ]] && word=$HOME${word:1}
      [[ $started ]] && words+=("$word")
      word= started=
      continue
    elif [[ ! $quote && $char == [\<\>] ]]; then
      return 1
    else
      word+=$char
    fi
    started=1
  done
}

_etcdsnap() {
  local words=() word= quote= escaped= found rest typed=$2
  COMPREPLY=()
  # A redirection needs a path.
  _etcdsnap_split || { compopt -o default; return; }
  [[ $escaped ]] && typed=${typed%\\}
  while IFS= read -r found; do
    [[ $found == $'\tpaths' ]] && { compopt -o default; return; }
    found=${found%%$'\t'*}
    [[ $found == "$word"* ]] || continue
    rest=${found:${#word}}
    # Readline adds and removes quotes on its own, so an open quote only gets text that needs no escape.
    case $quote in
      \') [[ $rest == *[\'\\]* ]] && continue ;;
      \") [[ ${word: -1}$rest == *[\"\$\`\\!]* ]] && continue ;;
      *) [[ $rest ]] && printf -v rest %q "$rest" ;;
    esac
    # A typed `$` before $'…' would make `$$` and another kind of quote.
    [[ ! $quote && $typed == *\$ && $rest == \$* ]] && continue
    COMPREPLY+=("$typed$rest")
  done < <(command "${words[0]}" completion bash -- "${words[@]}" "$word" < /dev/null 2> /dev/null)
  [[ ${COMPREPLY[0]-} != */ ]] || compopt -o nospace
}

complete -F _etcdsnap etcdsnap
