# Completion of etcdsnap for fish. Keys come from strangers, so this script evaluates nothing; fish quotes them.

# Fails if the word is a path, which fish then completes on its own.
function __etcdsnap_ask
    set -l before (commandline -opc | string replace -r -- '^~/' "$HOME/")
    commandline -tc | read --local --list --tokenize word
    command -q -- $before[1]; or return
    set -g __etcdsnap_found (command $before[1] completion fish -- $before "$word" </dev/null 2>/dev/null)
    test "$__etcdsnap_found[1]" != \tpaths
end

complete -c etcdsnap -n __etcdsnap_ask -f -a '$__etcdsnap_found'
