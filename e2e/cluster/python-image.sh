#!/bin/bash
# python-image.sh NAME:TAG OUT.tar: stands in for the public image of that name, without a daemon: this machine's python3
# with its standard library and a shell; unless it is slim, also either pip and git, or boto3, or Java and Spark, or PyTorch.
# spark-forebay also has the jar that FOREBAY_JAR names.
set -euo pipefail
. "$(dirname "$0")/env.sh"
out=$2
# The interpreter, and where its library is, built modules included.
read -r python lib < <(python3 -c 'import os, sys, sysconfig
print(os.path.realpath(sys.executable), os.path.realpath(sysconfig.get_path("stdlib")))')
t=$(mktemp -d); trap 'rm -rf "$t"' EXIT
cp -r "$lib" "$t/lib"
# What programs do not import.
rm -rf "$t"/lib/{test,idlelib,lib2to3,tkinter,site-packages,dist-packages,config-*}
find "$t/lib" -name __pycache__ -prune -exec rm -rf {} +
files=("$t/lib=$lib") programs=("$python") linked=("$lib"/lib-dynload/*.so) links="$python:/usr/bin/python3"
entry='["python3"]' site=$("$python" -c 'import site, sys; print(site.getsitepackages([sys.base_prefix])[0])')
files+=("$(command -v busybox)=/bin/busybox")
links+=" /bin/busybox:/usr/bin/env $(busybox --list | sed 's#.*#/bin/busybox:/bin/&#')"
case $1 in
  *-slim) ;;
  *boto3*) "$K/build.sh" boto3; files+=("$BIN/boto3/.=$site") ;;
  *pytorch*)
    "$K/build.sh" torch
    mkdir "$t/torch"
    unused='transformers*'
    if [[ $1 == *transformers* ]]; then
      unused='tensorboard*' links="/opt/conda/bin/python3.12:${links#*:}"
    fi
    tar -C "$BIN/torch" --exclude={python3.1,include,terminfo,icu,'*.a','*lance*','pyarrow*',"$unused",'pandas*'} \
      -c bin/{python3.12,torch_shm_manager} lib | tar -C "$t/torch" -x
    # image.sh would make a copy of each link.
    links+=$(find "$t/torch" -type l -printf ' %l:/opt/conda/%P' -delete)
    libc=$(dirname "$(ldd /bin/bash | awk '/libc\.so/ {print $3}')")
    files+=("$t/torch=/opt/conda") programs+=("$libc"/lib{pthread.so.0,dl.so.2,rt.so.1,util.so.1})
    links+=" /opt/conda/bin/python3.12:/usr/bin/python"
    ;;
  *spark*)
    "$K/build.sh" spark
    java=$CACHE/tools/older/lib/jvm
    "$java/bin/jlink" --add-modules java.se,jdk.unsupported,jdk.incubator.vector,jdk.security.auth,jdk.management,jdk.crypto.ec --output "$t/java" >/dev/null
    echo 'spark:x:185:0::/tmp:/bin/sh' >"$t/passwd"
    files+=("$t/java=/opt/java" "$BIN/python/pyspark=/opt/spark" "$t/passwd=/etc/passwd")
    files+=("$K/spark-entrypoint.sh=/opt/entrypoint.sh") entry='["/opt/entrypoint.sh"]'
    if [[ $1 == */spark-forebay:* ]]; then
      files+=("${FOREBAY_JAR:?run make scenarios VARIANT=spark}=/opt/spark/jars/forebay-hadoop.jar")
    fi
    programs+=(/bin/bash)
    # Compression libraries that Spark unpacks need those of the C library that nothing else names.
    libc=$(dirname "$(ldd /bin/bash | awk '/libc\.so/ {print $3}')")
    programs+=("$libc"/lib{pthread.so.0,dl.so.2,rt.so.1})
    linked+=("$t"/java/lib/{server/libjvm,libjli}.so)
    links+=" /opt/java/bin/java:/usr/bin/java"
    ;;
  *)
    "$K/build.sh" pip
    mkdir -p "$t/lib/ensurepip/_bundled"
    cp "$BIN"/python/pip-*.whl "$t/lib/ensurepip/_bundled"
    python3 -m zipfile -e "$BIN"/python/pip-*.whl "$t/site"
    files+=("$t/site/.=$site")
    programs+=(/usr/bin/git)
    links+=" /usr/bin/git:/usr/bin/git-upload-pack /usr/bin/git:/usr/bin/git-receive-pack"
    ;;
esac
for file in "${programs[@]}"; do files+=("$file=$file"); done
files+=($("$K/libraries.sh" "${programs[@]}" "${linked[@]}"))
DIRS=/usr/bin LINKS=$links bash "$K/image.sh" "$1" "$out" "$entry" "${files[@]}"
