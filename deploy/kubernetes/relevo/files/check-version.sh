# Fails if a broker of this image, with $SETTINGS and metadata.version.max at $LIMIT, could not join the cluster.

# Every image checks this setting against its highest level. The wrong id keeps it from starting.
supports() {
  ! relevo broker --set node.id=none --set "metadata.version.max=$1" 2>&1 | grep -qF metadata.version.max
}
refuse() {
  echo "$1 No pod was stopped."
  echo "If this was a rollback, unlock the release: kubectl -n $NAMESPACE delete secret -l owner=helm,name=$RELEASE,status=pending-rollback"
  exit 1
}
refuse_if_too_low() {
  if [ "$1" -lt 22 ] && ! supports "$1"; then
    refuse "The cluster is held at metadata.version $1, and this image rolls only from 22. First upgrade with the chart and the image of 0.5, and with --set upgrade.metadataVersion=22."
  fi
}

refuse_if_too_low "${LIMIT:-22}"
if [ -n "$LIMIT" ] && ! supports "$LIMIT"; then
  refuse "This image does not support metadata.version $LIMIT: use a newer one, or lower upgrade.metadataVersion."
fi
# The chart sets the four required settings itself, so only the other mistakes count.
if printf %s "$SETTINGS" | relevo broker --config /dev/stdin --set node.id=none 2>&1 |
  sed -n 's| in /dev/stdin||; s/^  - //p' | grep -vE '^(cluster.id|node.id|log.dir|controller.quorum.voters) '; then
  refuse 'This image does not accept the settings above: correct them.'
fi
# A cluster that is down may need this very change.
if ! status=$(relevo cluster status --json); then
  echo 'The cluster does not answer, so its metadata.version is not checked.'
  exit 0
fi
level=$(printf %s "$status" |
  node -p 'String(JSON.parse(fs.readFileSync(0)).features?.find(({ name }) => name === "metadata.version")?.level ?? 0)')
refuse_if_too_low "$level"
if ! supports "$level"; then
  refuse "The cluster uses metadata.version $level, which this image does not support: use a newer one."
fi
if [ "${LIMIT:-$level}" -lt "$level" ]; then
  refuse "The cluster uses metadata.version $level, and cannot go back to $LIMIT: upgrade with upgrade.metadataVersion=$level."
fi
echo "This revision supports the cluster's metadata.version $level."
