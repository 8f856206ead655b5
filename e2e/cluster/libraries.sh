#!/bin/bash
# libraries.sh FILE...: prints the loader and the libraries that these files need, as arguments of image.sh.
# All libraries go beside the C library, because an image lacks the search paths of this machine.
set -euo pipefail
libc=$(ldd /bin/bash | awk '/libc\.so/ {print $3}')
# ldd fails for a static program.
(ldd "$@" 2>/dev/null || true) | awk -v directory="${libc%/*}" '
    $2 == "=>" && $3 ~ /^\// { print $3 "=" directory "/" $1 }
    $1 ~ /^\// && $2 ~ /^\(0x/ { print $1 "=" $1 }' | LC_ALL=C sort -u
