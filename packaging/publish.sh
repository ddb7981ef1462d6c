#!/bin/bash
# publish.sh DIRECTORY REPOSITORY: pushes the artifacts of `cargo xtask dist` for amd64 and arm64 to a registry, and signs them.
#
# REPOSITORY gets a multi-arch index under both tags, and REPOSITORY/charts the Helm chart. DIRECTORY gets the chart, the checksums
# of all files, and their signature. Needs docker with buildx, skopeo, helm, jq and cosign, and a login to the registry.
set -euo pipefail
source=$(dirname "$(realpath "$0")")/helm/oxetcd
repository=$2
cd "$1"
version=$(sed -n 's/^version: //p' "$source/Chart.yaml")
etcd_tag=$(sed -n 's/^appVersion: //p' "$source/Chart.yaml")
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

images=()
for arch in amd64 arm64; do
    name=oxetcd-v$version-linux-$arch
    skopeo copy --digestfile "$work/digest" "oci-archive:$name.oci.tar:v$version" "docker://$repository:v$version-$arch"
    images+=("$repository@$(cat "$work/digest")")
    cosign attest --yes --type cyclonedx --predicate "$name.cdx.json" "${images[-1]}"
done
docker buildx imagetools create --tag "$repository:v$version" --tag "$repository:$etcd_tag" "${images[@]}"
index=$(docker buildx imagetools inspect --format '{{json .Manifest}}' "$repository:v$version" | jq -er .digest)
cosign sign --yes --recursive "$repository@$index"

cp -R "$source" "$work/"
sed -i "s|^  repository: localhost/oxetcd\$|  repository: $repository|" "$work/oxetcd/values.yaml"
grep -qF "repository: $repository" "$work/oxetcd/values.yaml"
helm package "$work/oxetcd"
helm push "oxetcd-$version.tgz" "oci://$repository/charts" 2>&1 | tee "$work/pushed"
cosign sign --yes "$repository/charts/oxetcd@$(sed -n 's/^Digest: //p' "$work/pushed")"

sha256sum oxetcd* >SHA256SUMS
cosign sign-blob --yes --bundle SHA256SUMS.sigstore.json SHA256SUMS
