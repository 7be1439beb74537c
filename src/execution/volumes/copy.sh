# Runs one step of a consistent copy in a job's sandbox: `STEP ARGUMENT...`. See copies.ts.
# Lists are sorted and NUL-terminated. Their paths begin with `./`, because rsync takes a leading `#` or `;`
# for a comment. Never combine --inplace with --sparse: rsync 3.2.7 then keeps old data in place of new zeros.
set -e
step=$1
shift
omitted=$(printf %b "$OMITTED")
copy() {
  rsync -lptgoHAX --specials --numeric-ids --modify-window=-1 $SUPER --quiet \
    --filter='-x security.selinux' --filter='-x system.*' "$@"
}
# Files can disappear or shrink while their writers run.
tolerate() { "$@" || case $step$? in live1 | live23 | live24 | send24 | receive24) ;; *) exit 1 ;; esac; }
version=$(rsync --version)
case $version in *' version 2.'* | *' version 3.'[01].*) echo 'rsync 3.2 is required' >&2 && exit 1 ;; esac

# Runs a command with the list in stdin. Without -a, xargs opens /dev/null, which the sandbox lacks.
with_list() { cat >/tmp/arguments && xargs -0ra /tmp/arguments "$@"; }

# Walks the tree $1 once. Lists `SIZE TIME TYPE PATH` in $2, and the files with several names in $2.linked.
# Further arguments are another expression for find.
walk() {
  tree=$1 list=$2
  shift 2
  tolerate find "$tree" -regextype posix-extended -mindepth 1 -ignore_readdir_race \
    \( -name "$WORKSPACES" -o -regex "$tree$omitted" \) -prune -o ! -type b,c \( \
    -type d -fprintf "$list.directories" '0 %T@ d ./%P\0' -o -fprintf "$list" '%s %T@ %y ./%P\0' , \
    ! -type d -links +1 -fprintf "$list.linked" './%P\0' "$@" \)
  # sort(1) checks a named file with access(2), which ignores the capabilities of the job.
  cat "$list" "$list.directories" | sort -z >/tmp/sorted
  cat /tmp/sorted >"$list"
  sort -z <"$list.linked" >/tmp/sorted
  cat /tmp/sorted >"$list.linked"
}

# Deletes from the tree $1 the files of the list $2 that are in /tmp/changed. An update in place would also
# change their other names, which may no longer be links to them.
unlink_changed() { comm -z -12 /tmp/changed "$2" | (cd "$1" && with_list rm -f --); }

# Prints a hash that changes with any file in $1. A version mark changes only a directory's ctime.
fingerprint() {
  find "$1" -name "$WORKSPACES" -prune -o \
    -type d -printf '%T@ %m %U %G %P\0' -o -printf '%s %T@ %C@ %P\0' >/tmp/entries
  sort -z /tmp/entries | sha256sum | cut -c-64
}

case $step in
# Updates /stage from /source. The arguments select entries whose size and time may hide a change.
# A frozen step relies on the list of the stage that the preceding live step has left in /work.
live | frozen)
  start=$(date +%s.%N)
  [ "$step" = frozen ] || walk /stage /work/staged
  walk /source /tmp/source , \( "$@" \) -fprintf /tmp/recent './%P\0' , \
    -type f -links 1 -size +1M -fprintf /tmp/large './%P\0'
  comm -z -23 /tmp/source /work/staged | cut -zd' ' -f4- | sort -zu - /tmp/recent >/tmp/changed
  cut -zd' ' -f3- /tmp/source | sort -z >/tmp/present
  unlink_changed /stage /work/staged.linked
  cut -zd' ' -f3- /work/staged | sort -z | comm -z -23 - /tmp/present | cut -zd' ' -f2- |
    (cd /stage && with_list rm -rf --)
  # A reflink takes neither time nor space. After a failure, the other files of that part are left to rsync.
  sort -z /tmp/large | comm -z -12 - /tmp/changed | with_list sh -c '
    for file; do
      part=${file#./} && part=${part%%/*}
      [ "$part" = "$failed" ] && continue
      cp -a --reflink=always "/source/$file" /stage/.clone && mkdir -p "/stage/${file%/*}" &&
        mv -fT /stage/.clone "/stage/$file" && printf "%s\0" "$file" && continue
      failed=$part
      rm -rf /stage/.clone
    done' sh >/tmp/cloned 2>/tmp/errors
  set -- --force --from0 --files-from=/tmp/list /source/ /stage/
  comm -z -23 /tmp/changed /tmp/cloned >/tmp/list
  tolerate copy --existing --inplace --no-whole-file --ignore-times "$@"
  # rsync recognises a hard link only if all of its names are listed.
  sort -zu /tmp/changed /tmp/source.linked >/tmp/list
  if [ "$step" = live ]; then
    tolerate copy --sparse --ignore-existing "$@"
    walk /stage /work/staged
    exit 0
  fi
  copy --sparse "$@"
  # An entry that had changed before the walk reached it is listed, and a later change to any other entry is
  # not in the stage. Times in the future are from before a correction of the clock.
  cd /source
  late=$(with_list sh -c 'find "$@" -maxdepth 0 -newerct "@$0" ! -newerct "1 minute" -print -quit' "$start" </tmp/list)
  [ -z "$late" ] || { echo "a process outside the paused workloads changed $late" >&2 && exit 1; }
  ;;
# Copies the given paths of /source to the same paths of /target, without hard links between the two.
duplicate)
  cd /source
  sample=$(find . -name "$WORKSPACES" -prune -o -type f -size +0 -print -quit)
  [ "$1" = . ] && [ -z "$(find . -name "$WORKSPACES" -print -quit)" ] &&
    cp --reflink=always "$sample" /target/sample 2>/tmp/errors && rm /target/sample &&
    cp -a --reflink=auto -T /source /target 2>/tmp/errors && exit 0
  find /target -mindepth 1 -delete
  for path; do
    copy --recursive --relative --sparse --ignore-missing-args --exclude="$WORKSPACES" "./$path" /target/
  done
  ;;
# Gives the directory /target the owner, mode, time and attributes of /source.
attributes)
  copy --dirs --exclude='/*' --filter='-x user.muster.version' /source/ /target/
  ;;
# Prints `PART HASH` for each part.
fingerprint)
  for part; do
    hash=$(fingerprint "/source/$part")
    echo "${part%/file} $hash"
  done
  ;;
# Prints the fingerprint of /source$1, or nothing if /incoming$1 can replace it without a loss.
compare)
  [ -z "$(find "/source$1" -maxdepth 0 -empty)" ] || exit 0
  walk /source /tmp/old
  walk /incoming /tmp/new
  cmp -s /tmp/old /tmp/new && diff -rq --no-dereference /source /incoming >/tmp/errors 2>&1 && exit 0
  fingerprint "/source$1"
  ;;
# The first run lists the files at the given paths of /source. A later one fails if one of them is neither in
# that list nor in /incoming, because no volume that was set aside has it.
unsaved)
  list() {
    cd "$1" && shift
    find "$@" -regextype posix-extended \( -name "$WORKSPACES" -o -regex "\.$omitted" \) -prune -o \
      ! -type d -printf '%s %T@ %p\0' 2>/tmp/errors || :
  }
  list /source "$@" | sort -zu >/tmp/present
  if ! cat /work/listed >/tmp/listed 2>/tmp/errors; then
    cat /tmp/present >/work/new
    sync /work/new
    exec mv /work/new /work/listed
  fi
  list /incoming "$@" | sort -zu - /tmp/listed | comm -z -13 - /tmp/present | cut -zd' ' -f3- | with_list sh -c '
    for file; do
      cmp -s "/source/$file" "/incoming/$file" && continue
      # An interrupted rsync leaves `.NAME.XXXXXX`.
      name=${file##*/.}
      case ${file##*/} in .*.??????) [ -e "/incoming/${file%/*}/${name%.*}" ] && continue ;; esac
      echo "another program has since written $file; move that file away on its node" >&2
      exit 1
    done' sh
  ;;
# Makes /target$2 equal to /source$2, with further options for rsync.
# The writers of a share must not gain privileges.
# `try` changes nothing, but fails if the user lacks a permission for that.
overwrite | try)
  [ "$1" = project ] || copy() { rsync -lptH --specials --chmod=Fug-s --modify-window=-1 "$@" >/tmp/changes; }
  file=$2
  shift 2
  # The file system of the path may have no extended attributes, unlike that of its stand-in.
  set -- "$@" --filter='-x user.muster.version'
  if [ "$step" = try ]; then
    find "/target$file" ! -uid "$(id -u)" -print -quit 2>/tmp/errors | grep -q . || exit 0
    set -- "$@" --dry-run --omit-dir-times -8 --out-format='%i %n'
  fi
  if [ "$file" ]; then
    copy "$@" --inplace --ignore-times "/source$file" "/target$file"
  else
    # rsync takes a backslash for an escape only in a pattern with a wildcard.
    find /target -regextype posix-extended -mindepth 1 -regex "/target$omitted" -prune -printf '/%P\0' 2>/tmp/errors |
      sed -z '/[[*?]/s/[[*?\\]/\\&/g' >/tmp/kept
    set -- "$@" --from0 --exclude-from=/tmp/kept --exclude="$WORKSPACES"
    copy "$@" --recursive --checksum --sparse --delete --force /source/ /target/
  fi
  [ "$step" = try ] || exec sync -f "/target$file"
  is_own() { [ "$(stat -c %u "$1" 2>/tmp/errors || id -u)" = "$(id -u)" ]; }
  is_sticky() { [ "$(find "$1" -prune -perm -1000)" ]; }
  while read -r change name; do
    path=/target/${name%/}
    parent=${path%/*}
    while [ ! -d "$parent/" ]; do parent=${parent%/*}; done
    case $file$change in
    /* | .*) is_own "$path" ;;
    *) is_own "$parent" || { [ -w "$parent" ] && { ! is_sticky "$parent" || is_own "$path"; }; } ;;
    esac || { echo "$name: Permission denied" >&2 && exit 1; }
  done </tmp/changes
  ;;
# Fails unless the job can delete the files of /target, and create them with the same owners. A file server
# may treat root as an ordinary user.
try-clear)
  probe=$(mktemp -d "/target/${WORKSPACES%?}XXXXXX")
  trap 'rmdir "$probe"' EXIT
  own=$(stat -c %u "$probe")
  chown $((own == 1 ? 2 : 1)) "$probe" 2>/tmp/errors && exit 0
  other=$(find /target -regextype posix-extended -mindepth 1 -regex "/target$omitted" -prune -o \
    \( ! -uid "$own" -o -type d ! -perm -700 \) -printf %P -quit)
  [ -z "$other" ] || { echo "the node may not replace $other; move it away first" >&2 && exit 1; }
  ;;
# Sends /data over stdin and stdout. With a time, it lists the files changed since then, and sends their
# changed blocks. Without one, it sends all other differences.
send)
  exec 3<&0 4>&1 >&2
  echo 'exec 5<&0; cat <&5 >&4 & exec cat <&3' >/tmp/relay
  if [ "$1" ]; then
    find /data -ignore_readdir_race -name "$WORKSPACES" -prune -o \
      -type f -newerct "@$1" -fprintf /tmp/changed './%P\0'
    { wc -c </tmp/changed && cat /tmp/changed; } >&4
    set -- --existing --inplace --ignore-times --ignore-missing-args --from0 --files-from=/tmp/changed
  else
    set -- --recursive --sparse --delete --filter="H $WORKSPACES"
  fi
  tolerate copy "$@" --force --blocking-io --rsh='sh /tmp/relay' /data/ peer:
  ;;
# The sender chooses neither options nor paths. The letters after `e.` are protocol features of rsync 3.2.
receive)
  if [ "$1" = blocks ]; then
    read -r length
    [ "$length" -ge 0 ] && [ "$length" -le 1073741824 ] || exit 1
    head -c "$length" | sort -z >/tmp/changed
    walk /incoming /tmp/present
    unlink_changed /incoming /tmp/present.linked
    # By default, rsync would rewrite 32 KiB of a 1 GiB file for each page that a database has changed.
    set -- --existing --inplace --ignore-times --relative --dirs --block-size=8192
  else
    set -- --recursive --sparse --delete
  fi
  tolerate rsync --server -lptgoHAXe.LsfxCIv --specials --numeric-ids --modify-window=-1 $SUPER \
    --filter='-x security.selinux' --filter='-x system.*' --force "$@" . /incoming/
  ;;
esac
