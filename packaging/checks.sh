# The steps `test`, `check` and `manifest` of scripts/release, which sources this file after
# formats.sh.

manifest=cluster/kubernetes/ringfence.yaml

# Prints the chart's default installation, for the image that cluster/compose/Dockerfile builds. A
# published file can't hold a key, so it names the Secret that the manual's recipe makes.
render_manifest() {
    local chart=$work/chart
    rm -rf "$chart" && cp -rL packaging/chart "$chart" || return
    cat <<'HEAD'
# Three members on Kubernetes, without Helm: kubectl apply -f cluster/kubernetes/ringfence.yaml
# First set both `image` lines, and make the Secret for the peer port. "Without Helm" in
# docs/kubernetes.md says how, and what to do if your running cluster has no TLS there.
# `scripts/release manifest` generates this file from packaging/chart.
HEAD
    helm template ringfence "$chart" --namespace NAMESPACE --set image=ringfence,tls.peerSecret=ringfence-tls |
        sed '/^# Source:/d; /^$/d'
}

step_manifest() {
    has helm || return 0
    render_manifest >"$work/manifest.yaml" && cp "$work/manifest.yaml" "$manifest"
}

step_check() {
    has helm actionlint shellcheck || return 0
    # The other files are sourced by the first, which sets their variables.
    shellcheck --external-sources --check-sourced --severity=warning --exclude=SC2120 \
        --source-path=scripts scripts/release &&
        shellcheck packaging/{archive/install,image/base,debian/{postinst,prerm,postrm}} &&
        actionlint .github/workflows/*.yaml || return
    render_manifest | diff -u "$manifest" - ||
        { say "$manifest differs from the chart. Run: scripts/release manifest" && return 1; }
    helm lint --quiet --strict "$work/chart" --set settings.trusted_network=peers &&
        helm lint --quiet --strict "$work/chart" --values tests/compat/packaging/everything.yaml || return
    [[ $(grep -cxE "(version|appVersion): $version" packaging/chart/Chart.yaml) == 2 ]] ||
        { say "packaging/chart/Chart.yaml needs the version $version." && return 1; }
    grep -qx "## $version" CHANGELOG.md || { say "CHANGELOG.md has no section for $version." && return 1; }
}

step_test() {
    has dpkg-deb npm mvn mmdebstrap buildah helm kubectl kube-apiserver openssl promtool systemd-analyze ip || return 0
    ((EUID == 0)) || { skip "installing the packages into roots of their own needs root" && return 0; }
    [[ ${RINGFENCED-} ]] || build_programs || return
    rm -rf "$work/tested" &&
        scripts/release --strict --programs "$(dirname "${RINGFENCED:-$binaries/ringfenced}")" --out "$work/tested" &&
        (cd tests/compat/packaging &&
            RELEASE=$work/tested PYTHONPATH=$python_path python3 -B -m unittest --verbose "${arguments[@]}")
}
