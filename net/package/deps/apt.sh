# shellcheck shell=sh
# Functions for the scripts that get Debian packages. NAMES is one name, or several of one package with commas: libssl3t64,libssl3.

# Container images turn apt's cache off. Each call then parses all lists again, which takes seconds.
apt_cache=Dir::Cache::pkgcache=$([ ! -d build ] || echo "$PWD/build/apt-cache.bin")

# need_apt WHAT
need_apt() {
    command -v apt-get >/dev/null && return
    echo "This system has no apt. Install what it has for these Debian packages, then run plain make:$1" >&2
    exit 1
}

as_root() {
    if [ "$(id -u)" = 0 ]; then
        "$@"
    elif command -v sudo >/dev/null; then
        sudo "$@"
    else
        echo "Packages are missing, and there is no sudo: run this as root." >&2
        return 1
    fi
}

# Scripts run side by side, and apt fails if another one holds its lists.
update_lists() { (flock 9 && as_root apt-get update -qq) 9</etc/apt; }

# is_installed NAMES
is_installed() {
    # shellcheck disable=SC2016 # dpkg-query replaces ${Status}
    echo "$1" | tr , '\n' | xargs dpkg-query -W -f '${Status}\n' 2>/dev/null | grep -q 'ok installed'
}

# offered_version NAME: prints nothing if apt cannot install it.
offered_version() { LC_ALL=C apt-cache -o "$apt_cache" policy "$1" | sed -n 's/^ *Candidate: \([0-9].*\)/\1/p' | head -n 1; }

# first_offered NAMES: the last one if none before it is offered.
first_offered() {
    case $1 in
    *,*) if [ -n "$(offered_version "${1%%,*}")" ]; then echo "${1%%,*}"; else first_offered "${1#*,}"; fi ;;
    *) echo "$1" ;;
    esac
}

# The Debian mirror that this machine uses already, never one of our own choosing. Prints nothing if apt has no lists.
debian_mirror() {
    # shellcheck disable=SC2016 # apt replaces $(SITE)
    apt-get -o "$apt_cache" indextargets --format '$(SITE)' 'Origin: Debian' 'Created-By: Packages' | grep -v security | sort -u | head -n 1
}

# download FOLDER NAME...: the lists of apt are renewed if they are missing or name files that are gone.
download() (
    cd "$1" || exit
    shift
    fetch() { apt-get -qq -o "$apt_cache" -o APT::Sandbox::User=root download "$@" >/dev/null; }
    fetch "$@" 2>/dev/null || { update_lists && fetch "$@"; }
)

# unpack PREFIX DEB...: only headers, static libraries and licences.
unpack() (
    prefix=$1
    shift
    for deb in "$@"; do dpkg -x "$deb" "$prefix" || exit; done
    find "$prefix/usr" ! -type d ! -path '*/usr/include/*' ! -name '*.a' ! -name copyright -delete
    find "$prefix/usr" -type d -empty -delete
)

# private_apt FOLDER ARCHITECTURE ARGUMENT...: apt-get with lists of its own in FOLDER, an absolute path, as if nothing were installed.
private_apt() (
    folder=$1 architecture=$2
    shift 2
    mkdir -p "$folder/lists/partial" "$folder/cache/archives/partial"
    apt-get -qq -o APT::Architecture="$architecture" -o APT::Architectures="$architecture" -o Acquire::Languages=none \
        -o Dir::State="$folder" -o Dir::State::Lists="$folder/lists" -o Dir::State::status=/dev/null -o Dir::Cache="$folder/cache" \
        -o Dir::Cache::pkgcache=pkgcache.bin -o Debug::NoLocking=1 -o APT::Sandbox::User=root "$@"
)

# debian_13_apt FOLDER ARCHITECTURE ARGUMENT...: private_apt with the packages and sources of Debian 13. An empty ARCHITECTURE is the system's.
debian_13_apt() (
    folder=$1 architecture=${2:-$(dpkg --print-architecture)} keys=/usr/share/keyrings/debian-archive-keyring.gpg
    shift 2
    if [ ! -f "$folder/sources.list" ]; then
        mirror=$(debian_mirror)
        [ -n "$mirror" ] || { echo "libraries of Debian 13 are missing, and apt knows no Debian mirror: see net/docs/install.md" >&2; exit 1; }
        [ -f $keys ] || { echo "missing $keys (package debian-archive-keyring)" >&2; exit 1; }
        for kind in deb deb-src; do echo "$kind [signed-by=$keys] $mirror trixie main"; done >"$folder/sources.list"
    fi
    private_apt "$folder" "$architecture" -o Dir::Etc::SourceList="$folder/sources.list" -o Dir::Etc::SourceParts=/dev/null "$@"
)

# describe PREFIX NAME DEB CFLAGS LIBS: writes PREFIX/pkgconfig/NAME.pc, with the version of the package.
describe() {
    printf 'Name: %s\nDescription: from %s\nVersion: %s\nCflags: %s\nLibs: %s\n' "$2" "${3##*/}" \
        "$(dpkg-deb -f "$3" Version | sed 's/^[0-9]*://; s/[-+~].*//')" "$4" "$5" >"$1/pkgconfig/$2.pc"
}
