# The steps of scripts/release that package the programs. It sources this file, and sets `version`,
# `work`, `out`, `programs` and the architecture's names. Bash ignores `set -e` in steps, so they
# join their commands with `&&`.

SOURCE_DATE_EPOCH=${SOURCE_DATE_EPOCH:-$(git log -1 --format=%ct 2>/dev/null || date +%s)}
export SOURCE_DATE_EPOCH

# has PROGRAM…: reports the calling step as skipped unless all are installed.
has() {
    local program
    for program; do
        command -v "$program" >/dev/null && continue
        skip "${FUNCNAME[1]#step_} needs $program, which isn't installed"
        return 1
    done
}

# fresh NAME: sets `stage` to an empty directory.
fresh() { stage=$work/$machine/$1 && rm -rf "$stage" && mkdir -p "$stage"; }

# fill TEMPLATE: prints it with the release's values.
fill() {
    sed -e "s/@VERSION@/$version/g; s/@MACHINE@/$machine/g; s/@GLIBC@/$glibc/g" \
        -e "s/@DEBIAN_ARCH@/$debian_arch/g; s/@NPM_ARCH@/$npm_arch/g" "$1"
}

# Checks the programs' architecture, and sets `glibc` to the oldest one that runs them.
inspect_programs() {
    local program expected=X86-64
    [[ $machine == x86_64 ]] || expected=AArch64
    command -v readelf >/dev/null || { say "Packaging needs readelf, from binutils." && return 1; }
    for program in "$programs"/ringfence{d,,-cluster}; do
        [[ -f $program ]] || { say "There is no program $program." && return 1; }
        LC_ALL=C readelf -h "$program" | grep "Machine:.*$expected" >/dev/null ||
            { say "$program isn't a program for $machine. Name its architecture with --arch." && return 1; }
    done
    glibc=$({
        echo "$glibc_min"
        readelf -V "$programs"/ringfence{d,,-cluster} | grep -oP '(?<=GLIBC_)\d+\.\d+'
    } | sort -V | tail -1)
    [[ $glibc != "$glibc_min" ]] || return 0
    say "These programs need glibc $glibc, not $glibc_min."
    [[ $given ]]
}

# The programs write their own man pages and completions, so these come from a build that runs here.
describe_programs() {
    local native=$programs program share=$tree/share
    if [[ $machine != "$(uname -m)" ]]; then
        [[ ${RINGFENCED-} ]] || scripts/release programs || return
        native=$(dirname "${RINGFENCED:-$target/shipped/ringfenced}")
    fi
    mkdir -p "$share"/{bash-completion/completions,zsh/site-functions,fish/vendor_completions.d}
    for program in ringfenced ringfence; do
        [[ $("$native/$program" --version) =~ ^$program\ $version( |$) ]] ||
            { say "$native/$program isn't version $version, as this checkout is." && return 1; }
        "$native/$program" man-pages "$share/man/man1" &&
            "$native/$program" completions bash >"$share/bash-completion/completions/$program" &&
            "$native/$program" completions zsh >"$share/zsh/site-functions/_$program" &&
            "$native/$program" completions fish >"$share/fish/vendor_completions.d/$program.fish" || return
    done
}

# Lays out the files that all packages draw from, in `tree`. Their licences are in `licences`.
step_tree() {
    run_step programs && inspect_programs && fresh tree || return
    tree=$stage licences=$stage/share/doc/ringfence/licences
    install -Dt "$tree/bin" "$programs"/ringfence{d,,-cluster} || return
    # Debug programs have symbols, which double their size.
    [[ $machine != "$(uname -m)" ]] || strip "$tree"/bin/* || return
    describe_programs &&
        install -m 644 -Dt "$tree/share/ringfence" cluster/systemd/ringfenced.service \
            cluster/monitoring/{alerts.yaml,dashboard.json} &&
        # A member that starts with an example's name and id would store them in its data directory.
        sed -E 's/^(cluster|node_id|members) =/#&/' cluster/systemd/node.toml >"$tree/share/ringfence/node.toml" &&
        install -m 644 -Dt "$licences" LICENSE &&
        python3 packaging/licences.py "$machine-unknown-linux-gnu" "$licences" &&
        cp "$licences/THIRD-PARTY.txt" "$out/ringfence-$version-licences-$machine.txt" &&
        install -m 644 CHANGELOG.md "$tree/share/doc/ringfence" &&
        cp -r --no-preserve=mode docs/. "$tree/share/doc/ringfence"
}

step_archive() {
    local name=ringfence-$version-linux-$machine
    run_step tree && fresh archive &&
        cp -al "$tree" "$stage/$name" &&
        fill packaging/archive/install >"$stage/$name/install" && chmod +x "$stage/$name/install" &&
        tar -C "$stage" --sort=name --owner=0 --group=0 --numeric-owner --mtime="@$SOURCE_DATE_EPOCH" \
            -czf "$out/$name.tar.gz" "$name"
}

step_deb() {
    has dpkg-deb || return 0
    run_step tree && fresh deb || return
    local usr=$stage/usr libraries="libc6 (>= $glibc)"
    # zig links its own unwinder; the system's linker takes GCC's.
    ! readelf -d "$tree"/bin/* | grep libgcc_s >/dev/null || libraries+=", libgcc-s1"
    cp -a "$tree" "$usr" &&
        gzip -9n "$usr"/share/man/man1/* &&
        mv "$usr"/share/zsh/{site-functions,vendor-completions} &&
        fill packaging/debian/copyright >"$usr/share/doc/ringfence/copyright" &&
        gzip -9nc CHANGELOG.md >"$usr/share/doc/ringfence/changelog.gz" &&
        rm "$usr/share/ringfence/ringfenced.service" "$usr/share/doc/ringfence/licences/LICENSE" &&
        mkdir -p "$stage"/{DEBIAN,lib/systemd/system} &&
        # The lines before [Unit] explain a manual install.
        sed -n '/^\[Unit\]/,$p' cluster/systemd/ringfenced.service \
            >"$stage/lib/systemd/system/ringfenced.service" &&
        install packaging/debian/{postinst,prerm,postrm} "$stage/DEBIAN" &&
        fill packaging/debian/control |
        sed "s/@LIBRARIES@/$libraries/; s/@SIZE@/$(du -sk --apparent-size "$usr" | cut -f1)/" >"$stage/DEBIAN/control" &&
        (cd "$stage" && find lib usr -type f -print0 | sort -z | xargs -0 md5sum >DEBIAN/md5sums) &&
        # Every dpkg reads gzip.
        dpkg-deb --root-owner-group -Zgzip -z6 --build "$stage" "$out/ringfence_${version}_$debian_arch.deb"
}

# The programs are the wheel's scripts, so no interpreter stands between them and their signals.
step_wheel() {
    run_step tree && fresh wheel && python_tools wheel || return
    local name=$stage/ringfence_server-$version
    mkdir -p "$name.data/data/share" "$name.dist-info" &&
        cp -al "$tree/bin" "$name.data/scripts" &&
        cp -al "$tree/share/man" "$name.data/data/share" &&
        cp -al "$licences" "$name.dist-info/licenses" &&
        fill packaging/wheel/METADATA >"$name.dist-info/METADATA" &&
        fill packaging/wheel/WHEEL | sed '/^Tag:/ s/\./_/' >"$name.dist-info/WHEEL" || return
    # pip before 20.3 knows only this name for glibc 2.17.
    [[ $glibc != 2.17 ]] || echo "Tag: py3-none-manylinux2014_$machine" >>"$name.dist-info/WHEEL"
    rm -f "$out/ringfence_server-$version"-*"$machine.whl"
    wheel pack --dest-dir "$out" "$stage"
}

step_npm() {
    has npm || return 0
    run_step tree && fresh npm &&
        cp -a "$tree/bin" "$licences" "$stage" &&
        fill packaging/npm/package.json >"$stage/package.json" &&
        (cd "$stage" && npm pack --silent --no-update-notifier) &&
        mv "$stage"/*.tgz "$out/ringfence-server-$version-linux-$npm_arch.tgz"
}

step_image() {
    has mmdebstrap buildah || return 0
    run_step tree && fresh image || return
    # `localhost/` keeps a node that lacks the image from pulling a stranger's.
    local name=localhost/ringfence:$version
    local buildah=(buildah --root "$stage/storage" --runroot "$stage/run" --storage-driver vfs)
    packaging/image/base "$debian_arch" "$stage/context/base" &&
        mkdir "$stage/context/empty" &&
        cp -a "$tree/bin" "$licences" "$stage/context" &&
        install cluster/compose/healthy "$stage/context/bin/ringfence-healthy" &&
        "${buildah[@]}" build --quiet --format docker --arch "$debian_arch" --timestamp "$SOURCE_DATE_EPOCH" \
            --build-arg "VERSION=$version" --tag "$name" --file packaging/image/Containerfile "$stage/context" &&
        "${buildah[@]}" push --quiet "$name" "docker-archive:$stage/image.tar:$name" &&
        "${buildah[@]}" rmi --all >/dev/null &&
        gzip -nc "$stage/image.tar" >"$out/ringfence-$version-image-$debian_arch.tar.gz"
}

step_chart() {
    has helm || return 0
    # The copy resolves the links to cluster/monitoring, of which helm would warn.
    fresh chart && cp -rL packaging/chart/. LICENSE "$stage" &&
        helm package "$stage" --destination "$stage" >/dev/null &&
        mv "$stage/ringfence-$version.tgz" "$out/ringfence-$version-chart.tgz"
}

step_jar() {
    has mvn jar flock || return 0
    local built=$work/java name=ringfence-client-$version sources
    sources=$(find src/java/{main,pom.xml} proto/ringfence LICENSE -type f | sort | xargs sha256sum)
    # Two steps of the tests need the jar, perhaps at once. They share one build.
    (
        flock 9
        if [[ $sources != "$(cat "$built/sources" 2>/dev/null)" ]]; then
            rm -rf "$built" &&
                mvn -B -q -f src/java -Dringfence.target="$built" -Dmaven.test.skip package &&
                echo "$sources" >"$built/sources" || exit
        fi
        [[ -f $built/$name.jar ]] || { say "src/java/pom.xml needs the version $version." && exit 1; }
        cp "$built/$name.jar" "$out" && cp src/java/pom.xml "$out/$name.pom" &&
            jar --create --file "$out/$name-sources.jar" -C src/java/main .
    ) 9>"$built.lock"
}

step_checksums() (
    cd "$out" && find . -maxdepth 1 -type f -name 'ringfence*' -printf '%P\0' | sort -z | xargs -0r sha256sum >SHA256SUMS
)
