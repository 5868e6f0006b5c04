/**
 * Shell scripts for tab completion. Each passes the words typed so far, unevaluated, to `relevo
 * __complete`. That command prints one suggestion per line: the word, a tab and a description. If
 * it prints just `:files`, the shell completes file names.
 */

/**
 * The completion script for bash 3.2 and later. Bash splits `localhost:9093` at ":" (and at "="),
 * and replaces only the last piece. So the script rejoins the pieces, and strips `localhost:` from
 * each suggestion. It also quotes the suggestions, because bash inserts them verbatim.
 */
const BASH = `# Completion of relevo for bash. Load it now: source <(relevo completion bash)
# Always: relevo completion bash > ~/.local/share/bash-completion/completions/relevo
_relevo() {
  local typed=() word value rest
  local -i i last
  for ((i = 1; i <= COMP_CWORD; i++)); do
    word=\${COMP_WORDS[i]}
    last=\${#typed[@]}-1
    if ((last >= 0)) && [[ $word == [:=]* || \${typed[last]} == *[:=] ]]; then
      typed[last]+=$word
    else
      typed+=("$word")
    fi
  done
  word=\${typed[\${#typed[@]}-1]}
  local before=\${word%"\${word##*[:=]}"}
  COMPREPLY=()
  while IFS=$'\\t' read -r value rest; do
    if [[ $value == :files ]]; then
      compopt -o default 2>/dev/null
      return
    fi
    printf -v value %q "\${value#"$before"}"
    COMPREPLY+=("$value")
  done < <("\${COMP_WORDS[0]}" __complete "\${typed[@]}" 2>/dev/null)
}
complete -F _relevo relevo
`;

const ZSH = `#compdef relevo
# Completion of relevo for zsh. Load it now: source <(relevo completion zsh)
# Always: relevo completion zsh > "\${fpath[1]}/_relevo"
_relevo() {
  local -a found typed
  local value description
  typed=("\${(@Q)words[2,CURRENT]}")
  while IFS=$'\\t' read -r value description; do
    if [[ $value == :files ]]; then
      _files
      return
    fi
    found+=("\${value//:/\\\\:}:$description")
  done < <("\${words[1]}" __complete "\${typed[@]}" 2>/dev/null)
  _describe relevo found
}
if [[ \${funcstack[1]} == _relevo ]]; then
  _relevo "$@"
else
  compdef _relevo relevo
fi
`;

const FISH = `# Completion of relevo for fish. Load it now: relevo completion fish | source
# Always: relevo completion fish > ~/.config/fish/completions/relevo.fish
function __relevo_complete
  set -l typed (commandline -opc)
  set -l current (commandline -ct)
  set -l found ($typed[1] __complete $typed[2..-1] "$current" 2>/dev/null)
  if test "$found" = ":files"
    __fish_complete_path "$current"
  else
    string join -- \\n $found
  end
end
complete -c relevo -f -a '(__relevo_complete)'
`;

export const COMPLETION_SCRIPTS: Readonly<Record<string, string>> = {
  bash: BASH,
  zsh: ZSH,
  fish: FISH,
};
