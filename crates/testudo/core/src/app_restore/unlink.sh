# Gives each name of a hard-linked file a copy of its own. A restore writes each name in place, so it would leave all
# of them with the contents of the last. Whatever this fails to separate, prune.sh reports.
#
# $1: the folder with the volumes.
# The kubelet rewrites two dollar signs in a row: do not use them.
set -u
copy='for path; do
    [ "$(stat -c %h "$path")" -gt 1 ] || continue
    touch .testudo-unlinked || exit
    new=${path%/*}/.testudo-copy
    cp -p "$path" "$new" && mv -f "$new" "$path" || rm -f "$new"
  done'

for volume in "$1"/*; do (
  cd "$volume" || exit
  find . -xdev -path ./lost+found ! -executable -prune -o -type f -links +1 -exec sh -c "$copy" sh {} +
  # The copies are new, but not restored: prune.sh goes by this file's time, which counts in seconds.
  if [ -e .testudo-unlinked ]; then touch .testudo-unlinked; sleep 1; fi
); done
exit 0
