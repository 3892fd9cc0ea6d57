{{- define "site-recovery.loader" -}}
if [ -e /proc/drbd ]; then echo "A DRBD module is already loaded."; exit 0; fi
store=/var/lib/drbd/modules
kept="$store/$(uname -r)"
# A tag can move to another version of DRBD.
loader="$LOADER_IMAGE $(sha256sum /drbd.tar.gz 2>/dev/null)"

# Loads the modules as /entry.sh does.
load_kept() (
  cd "$kept" 2>/dev/null || exit
  if [ "$(sha256sum ./*.ko)" != "$(cat SHA256SUMS)" ]; then echo "The kept module is damaged."; exit 1; fi
  LB_HOW=deps_only /entry.sh
  chcon -t "$LB_SELINUX_AS" ./*.ko 2>/dev/null
  insmod drbd.ko usermode_helper=disabled || exit
  [ ! -e handshake.ko ] || insmod handshake.ko
  if [ -e drbd_transport_tcp.ko ] && ! insmod drbd_transport_tcp.ko; then
    # /entry.sh builds nothing beside a loaded module.
    rmmod drbd
    exit 1
  fi
  touch .
  echo "Loaded the kept module from $kept."
)

# The log of a build can quote a URL with its password.
build() {
  rm -f /tmp/loaded
  { /entry.sh && touch /tmp/loaded; } 2>&1 | sed -u 's|://[^ ]*@|://***@|g'
  [ -e /tmp/loaded ]
}

# /entry.sh leaves what it has loaded in /tmp/ko. The three kernels that were used last keep theirs, for a rollback.
keep() (
  rm -rf "$store/.new" && mkdir "$store/.new" && cd "$store/.new" &&
    cp /tmp/ko/*.ko . && sha256sum ./*.ko >SHA256SUMS && echo "$loader" >loader && sync ./* . &&
    cd "$store" && rm -rf "$kept" && mv .new "$kept" && sync . || exit
  ls -t | grep -vxF "$(uname -r)" | tail -n +3 | while read -r old; do rm -rf "./$old"; done
  echo "Kept the module in $kept."
)

kept_by=$(cat "$kept/loader" 2>/dev/null)
if [ "$kept_by" = "$loader" ] && load_kept; then exit 0; fi
if [ -d "/lib/modules/$(uname -r)/build" ]; then
  export LB_HOW=compile
  # /entry.sh signs with a tool from the headers. It would also try that with an empty folder.
  if [ -e /var/run/signing-key/signing_key.pem ]; then export LB_SIGN=/var/run/signing-key; fi
else
  echo "There are no headers for kernel $(uname -r). Looking for a prebuilt module in the image."
  export LB_HOW=shipped_modules
fi
if build; then
  keep || echo "Cannot keep the module in $store. The next boot builds it again."
elif [ "$kept_by" != "$loader" ] && load_kept; then
  echo "This image has failed, so the node runs the module of an earlier one: $kept_by"
else
  echo "Cannot load the DRBD module. Fix the cause above, then delete this pod."
fi
{{- end }}
