# Removes from restored volumes what the restore did not write, and counts what it did.
#
# $1: the folder with the volumes. $2: a file that is as old as the pod. $3: where the report goes.
# TESTUDO_VOLUMES: <volume>=<bytes in the backup> for each volume.
# The kubelet rewrites two dollar signs in a row: do not use them.
set -u
started=$(stat -Lc %Y "$2") || exit 1

files() {
  find . -xdev \( -path ./.velero -o -path ./lost+found ! -executable \) -prune -o ! -type d "$@"
}

# Prints: fresh files, their bytes, old files, bytes of fresh links, errors, fresh hard links, old links.
count() {
  { files -exec stat -c '%Z %s %h %F' {} + || echo error; } | awk -v cutoff="$cutoff" '
    $1 == "error" { errors++; next }
    $1 <= cutoff { old++; if ($4 == "symbolic") old_links++; next }
    { fresh++; if ($4 == "symbolic") links += $2; else bytes += $2 }
    $4 == "regular" && $3 > 1 { hard++ }
    END { printf "%.0f %.0f %.0f %.0f %.0f %.0f %.0f", fresh, bytes, old, links, errors, hard, old_links }'
}

# Names never pass through lines: they may hold any character.
only_old='times=$(stat -c %Z "$@") || exit 1
  for time in $times; do
    [ "$time" -gt "$cutoff" ] || printf "%s\0" "$1"
    shift
  done'

# Passes on the paths that Kopia does not skip. The others are in no backup, so this volume may have their only copy.
# It uses only the shell's builtins: a cache can have millions of files.
unskipped='is_named() {
    named=1 folder=. below=${1#./}
    while :; do
      [ ! -f "$folder/.kopiaignore" ] || while read -r rule || [ -n "$rule" ]; do
        verdict=0 name=$below
        case $rule in "" | "#"*) continue ;; "!"*) verdict=1 rule=${rule#?} ;; esac
        case $rule in */) [ -d "$1" ] || continue; rule=${rule%/} ;; esac
        case $rule in */*) rule=${rule#/} ;; *) name=${below##*/} ;; esac
        case $name in $rule | ${rule#"**/"} | ${rule%%"/**/"*}/${rule#*"/**/"}) named=$verdict ;; esac
      done <"$folder/.kopiaignore"
      case $below in */*) folder=$folder/${below%%/*} below=${below#*/} ;; *) return $named ;; esac
    done
  }
  is_cache() {
    [ -f "$1/CACHEDIR.TAG" ] || return 1
    [ -r "$1/CACHEDIR.TAG" ] || return 0
    read -r line <"$1/CACHEDIR.TAG"
    [ "${line#Signature: 8a477f597d28d172789f06886806bc55}" != "$line" ]
  }
  for path; do
    entry=$path
    until is_named "$entry" || is_cache "${entry%/*}"; do
      entry=${entry%/*}
      [ "$entry" != . ] || { printf "%s\0" "$path"; break; }
    done
  done'

stale() {
  files "$@" -exec sh -c "$only_old" sh {} + | xargs -0r sh -c "$unskipped" sh
}

to_fresh='for path; do
    [ "$(stat -Lc %Z "$path" 2>/dev/null || echo 0)" -le "$cutoff" ] || echo
  done'

# Had the source only lost the file, the restore would have given its folder a new time.
with_folders='for path; do
    printf "%s\0" "$path"
    while path=${path%/*}; [ "$path" != . ] && [ "$(stat -c %Z "$path")" -le "$cutoff" ]; do
      printf "%s/\0" "$path"
    done
  done'

# A folder stays if it holds skipped files.
remove='for path; do
    case $path in */) rmdir "$path" 2>/dev/null ;; *) rm -f "$path" ;; esac
  done'

for volume in $TESTUDO_VOLUMES; do (
  cd "$1/${volume%=*}" || { echo "${volume%=*} 0 0 0 0 0 1 0 0"; exit; }
  export cutoff="$started"
  # A file server has a clock of its own.
  if probe=$(mktemp .testudo-XXXXXX); then
    cutoff=$((started + $(stat -c %Z "$probe") - $(date +%s)))
    rm "$probe"
  fi
  # The copies that unlink.sh made are younger than the pod. A marker that came with the backup has an old mtime.
  if [ -e .testudo-unlinked ]; then
    unlinked=$(stat -c %Y .testudo-unlinked)
    [ "$unlinked" -le "$cutoff" ] || cutoff=$unlinked
    rm -f .testudo-unlinked
  fi
  set -- $(count)
  left=$3
  removed=0
  followed=0
  if [ "$7" -gt 0 ]; then
    followed=$(stale -type l | xargs -0r sh -c "$to_fresh" sh | wc -l)
  fi
  # Unless all that the backup holds was written just now, the old files may be the only copy.
  if [ "$3" -gt 0 ] && [ $(($2 + $4)) -ge "${volume#*=}" ]; then
    # sort lets nothing be removed before all times are read, and puts a folder after its files.
    stale | xargs -0r sh -c "$with_folders" sh | LC_ALL=C sort -zru | xargs -0r sh -c "$remove" sh
    left=$(count | cut -d ' ' -f 3)
    removed=$(($3 - left))
    [ "$left" -eq 0 ] || left=$(($(stale | tr -cd '\000' | wc -c)))
    # A node that crashes before it has unmounted the volume would bring them back.
    sync -f . 2>/dev/null || sync
  fi
  # Kopia copies such a file, and skips what it names without a word.
  ignores=$(files -name .kopiaignore -size +0 ! -exec grep -qs '^# testudo: accepted' {} ';' -print | wc -l)
  echo "${volume%=*} $1 $2 $removed $left $4 $5 $6 $((followed)) $((ignores))"
) || exit 1; done >"$3"
