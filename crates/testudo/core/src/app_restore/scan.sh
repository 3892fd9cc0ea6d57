# Finds the files that make Kopia skip others. It never fails: that would prevent the backup.
#
# $1: the folder with the volumes. $2: seconds for each. $3: where the report goes.
# Reports "<volume> <first such file>", or "<volume> ?" if the search was incomplete.
# The kubelet rewrites two dollar signs in a row: do not use them.
export accepted='^# testudo: accepted'

in_effect='for path; do
    if [ "${path##*/}" = CACHEDIR.TAG ] && [ -r "$path" ]; then
      [ "$(head -c 43 "$path")" = "Signature: 8a477f597d28d172789f06886806bc55" ] || continue
    fi
    grep -qs "$accepted" "$path" || printf "%s\n" "$path"
  done'

for volume in "$1"/*; do
  [ -d "$volume" ] || continue
  found=$({
    cd "$volume" && timeout "$2" find . -xdev -path ./lost+found -prune -o \
      \( -name CACHEDIR.TAG -o -name .kopiaignore \) -type f -size +0 -exec sh -c "$in_effect" sh {} ';' ||
      grep -qs "$accepted" .kopiaignore || echo '?'
  } | head -n 1 | cut -c 1-120)
  [ -z "$found" ] || printf '%s %s\n' "${volume##*/}" "$found"
done >"$3"
exit 0
