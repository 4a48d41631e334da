#compdef etcdsnap
# Completion of etcdsnap for zsh. Keys come from strangers, so this script evaluates nothing; compadd quotes them.

_etcdsnap() {
  local -a before described prefixes keys
  local found word=$compstate[quote]$PREFIX$compstate[quote] matches=$compstate[nmatches]
  before=("${(@Q)words[1,CURRENT-1]}")
  before=("${(@)before/#\~\//$HOME/}")
  for found in ${(f)"$(command $before[1] completion zsh -- "$before[@]" "${(Q)word}" < /dev/null 2> /dev/null)"}; do
    case $found in
      $'\tpaths') compset -P 1 '--*='; _files; return ;;
      *$'\t'*) described+=("${${found/$'\t'/:}%:}") ;;
      */) prefixes+=("$found") ;;
      *) keys+=("$found") ;;
    esac
  done
  (( $#described )) && _describe argument described
  compadd -S '' -a prefixes
  compadd -a keys
  (( compstate[nmatches] > matches ))
}

# zsh either loads this file from fpath as the function itself, or the user sources it.
if [[ $funcstack[1] == _etcdsnap ]]; then
  _etcdsnap "$@"
else
  compdef _etcdsnap etcdsnap
fi
