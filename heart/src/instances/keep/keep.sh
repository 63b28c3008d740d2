# Usage: first|collect|recover|store|place STORE STAGE ARGUMENTS…
# Runs as the application's user in its directory. Each step can be repeated after it was killed.
shopt -s nullglob dotglob
step=$1 store=$2 stage=$2/$3
shift 3

exists() { [[ -e $1 || -L $1 ]]; }
is_directory() { [[ -d $1 && ! -L $1 ]]; }
discard() { if is_directory "$1"; then chmod -R u+rwX -- "$1"; fi; rm -rf -- "$1"; }

# The newer of a file and its SQLite log, which gets the writes until a checkpoint.
newest() { if [[ $1-wal -nt $1 ]]; then printf %s "$1-wal"; else printf %s "$1"; fi; }

# Moves the entries of directory $1 that $2 lacks there; with `newer` also those that are newer, with `all` every file.
# An SQLite database and its journal only move together.
merge() {
  local from to ending
  chmod u+rwx -- "$1"
  for from in "$1"/*; do
    to=$2/${from##*/}
    if ! exists "$from" || [[ $from =~ ^(.+)-(wal|shm|journal)$ && -f ${BASH_REMATCH[1]} ]]; then
      continue
    elif is_directory "$from" && is_directory "$to"; then
      merge "$from" "$to" "$3"
    elif ! exists "$to" || [[ $3 == all && -f $to && -f $from ]] ||
      [[ $3 == newer && -f $to && -f $from && $(newest "$from") -nt $(newest "$to") ]]; then
      if is_directory "$from"; then chmod u+w -- "$from"; fi
      for ending in -wal -shm -journal; do
        if [[ -f $from && -f $from$ending ]]; then
          mv -fT -- "$from$ending" "$to$ending"
        elif [[ -f $from && -f $to$ending ]]; then
          rm -- "$to$ending"
        fi
      done
      mv -fT -- "$from" "$to"
    fi
  done
}

# Copies paths to the stage.
collect() {
  local path copy ending
  discard "$stage/one"
  mkdir -p -- "$stage/one" "$stage/all"
  for path; do
    copy=$stage/one/${path%/} path=./${path%/}
    if [[ ! -e $path || $path -ef $store/$path ]]; then continue; fi
    mkdir -p -- "${copy%/*}"
    cp -aHT -- "$path" "$copy"
    for ending in -wal -journal; do
      if [[ -f $path && -f $path$ending ]]; then cp -aT -- "$path$ending" "$copy$ending"; fi
    done
  done
  # The links of files that are kept already would lead to themselves.
  find "$stage/one" -type l -printf '%P\0' | while IFS= read -r -d '' path; do
    if [[ $(readlink -- "$stage/one/$path") == "$store/$path" ]]; then rm -- "$stage/one/$path"; fi
  done
  merge "$stage/one" "$stage/all" newer
}

# Adds the files of earlier instances, which the heart has put into directory $1 of the store. No current instance has
# written them, so they only replace files of the package. The rest of that directory is set aside.
recover() {
  local earlier=$store/$1 aside=$store/.pm-not-carried-$EPOCHSECONDS-earlier path new=()
  shift
  for path; do
    if ! exists "$store/${path%/}" && ! exists "$stage/all/${path%/}"; then new+=("$path"); fi
  done
  collect "${new[@]}"
  if is_directory "$earlier/files"; then merge "$earlier/files" "$stage/all" all; fi
  if [[ -n $(find "$earlier" ! -type d -print -quit) ]]; then
    mv -T --backup=numbered -- "$earlier" "$aside"
    echo "several instances had written the same files; the older ones are in $aside" >&2
  fi
  discard "$earlier"
}

# Moves what was collected into the store, once it is on disk. Files that the store has are never replaced: the
# collected ones with the same names are set aside.
store() {
  sync -f -- "$store"
  merge "$stage/all" "$store" missing
  if [[ -n $(find "$stage/all" ! -type d -print -quit) ]]; then
    local aside=.pm-not-carried-$EPOCHSECONDS-$$
    mv -T -- "$stage/all" "$store/$aside"
    echo "some files were kept before, and stay as they are; the instance's own are in $store/$aside" >&2
  fi
  discard "$stage"
  sync -f -- "$store"
}

# Makes each path a mount point (with $1 = mount) or a link. New ones start with the package's files.
place() {
  local how=$1 path kept new=()
  shift
  for path; do
    if [[ -e ./${path%/} ]] && ! exists "$store/${path%/}"; then new+=("$path"); fi
  done
  if ((${#new[@]})); then discard "$stage"; collect "${new[@]}"; store; fi
  for path; do
    kept=$store/${path%/}
    mkdir -p -- "${kept%/*}"
    if [[ $(realpath -- "${kept%/*}") != "$(realpath -m -s -- "$(realpath -- "$store")/$path/..")" ]]; then
      echo "a directory above $store/$path is a link: replace it with a directory" >&2
      exit 1
    fi
    if [[ $path == */ ]] && ! exists "$kept"; then mkdir -- "$kept"; fi
    path=./${path%/}
    mkdir -p -- "${path%/*}"
    if [[ $how == mount ]] && is_directory "$kept"; then
      # A relative link to another directory of the package stays, so that both names show the kept files.
      if [[ -L $path && $(readlink -- "$path") != /* && $(realpath -m -- "$path") == "$(pwd -P)"/?* ]]; then
        path=$(realpath -m -- "$path")
      fi
      if ! is_directory "$path"; then rm -f -- "$path"; mkdir -p -- "$path"; fi
    elif [[ ! -L $path || $(readlink -- "$path") != "$kept" ]]; then
      discard "$path"
      ln -s -- "$kept" "$path"
      sync -- "${path%/*}"
    fi
  done
}

# An incomplete copy must not keep the disk full.
trap 'if (($?)) && [[ $step == first || $step == collect || $step == recover ]]; then discard "$stage"; fi' EXIT

case $step in
  first) discard "$stage"; collect "$@" ;;
  collect | recover | store | place) "$step" "$@" ;;
esac
