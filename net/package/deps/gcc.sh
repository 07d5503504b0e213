#!/bin/sh
# gcc.sh PREFIX: installs GCC 16 from conda-forge as PREFIX/bin/gcc, since Debian 12 and 13 have older ones. It uses the system's libraries.
set -eu
[ -x "$1/bin/gcc" ] && exit 0
machine=$(uname -m)
sh "$(dirname "$0")/conda.sh" "$1" "gcc_impl_linux-${machine#x86_}=16" ||
    { echo "anneal needs GCC 16. Install micromamba, or name that compiler: make CC=..." >&2; exit 1; }
# Only the sanitizers need libraries from PREFIX. Other programs must run without it.
sed -i 's/%{!static:-rpath /%{fsanitize=*:-rpath /' "$1"/lib/gcc/*/*/specs
cat >"$1/bin/gcc" <<END
#!/bin/sh
exec "\${0%/*}/$machine-conda-linux-gnu-gcc" --sysroot=/ "\$@"
END
chmod +x "$1/bin/gcc"
