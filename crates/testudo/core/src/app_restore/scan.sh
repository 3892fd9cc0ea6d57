# Finds the files that make Kopia skip others. It never fails: that would prevent the backup.
#
# $1: the folder with the volumes. $2: seconds for each. $3: where the report goes.
# Reports "<volume> <first such file>", or "<volume> ?" if the search was incomplete.
# The kubelet rewrites two dollar signs in a row: do not use them.
export accepted='^# testudo: accepted'

in_effect='is_tag() {
    [ -f "$1" ] && [ ! -L "$1" ] || return 1
    [ ! -r "$1" ] || [ "$(head -c 43 "$1")" = "Signature: 8a477f597d28d172789f06886806bc55" ]
  }
  case $1 in
    */CACHEDIR.TAG) is_tag "$1" ;;
    # Kopia follows a link with this name.
    *) [ -f "$1" ] && [ -s "$1" ] && ! grep -qs "$accepted" "$1" ;;
  esac || exit 1
  # Nothing below an accepted tag matters. A tag may end without a newline, so what you append need not begin a line.
  folder=$1
  while [ "$folder" != . ]; do
    folder=${folder%/*}
    if is_tag "$folder/CACHEDIR.TAG" && grep -qs "${accepted#?}" "$folder/CACHEDIR.TAG"; then exit 1; fi
  done'

# No -xdev: Kopia also enters subvolumes and nested exports.
for volume in "$1"/*; do
  [ -d "$volume" ] || continue
  found=$({
    cd "$volume" && timeout "$2" find . -path ./lost+found -prune -o \
      \( -name CACHEDIR.TAG -o -name .kopiaignore \) -exec sh -c "$in_effect" sh {} ';' -print -quit ||
      grep -qs "$accepted" .kopiaignore || echo '?'
  } | head -n 1 | cut -c 1-120)
  [ -z "$found" ] || printf '%s %s\n' "${volume##*/}" "$found"
done >"$3"
exit 0
