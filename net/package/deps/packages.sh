#!/bin/sh
# Installs the Debian packages named that are not installed yet: as root, else through sudo. Of "new,old", the first that Debian has is
# taken. No service is enabled or started, since the scripts of the packages find the programs of no-service/ first.
here=$(cd "$(dirname "$0")" && pwd)
. "$here/apt.sh"
missing=
for names in "$@"; do is_installed "$names" || missing="$missing $names"; done
[ -z "$missing" ] && exit 0
need_apt "$missing"
update_lists || exit 1
chosen=
for names in $missing; do chosen="$chosen $(first_offered "$names")"; done
echo "installing:$chosen"
as_root env DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-install-recommends -o DPkg::Lock::Timeout=300 \
    -o DPkg::Path="$here/no-service:/usr/sbin:/usr/bin:/sbin:/bin" $chosen >/dev/null
