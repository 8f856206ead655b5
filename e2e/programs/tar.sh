# Unpacks an archive beside its destination, renames the directory, and compares content, modes and times.
tar -C "$SOURCES" -cf "$DISK/archive.tar" docs scripts
mkdir unpacking
tar -C unpacking -xpf "$DISK/archive.tar"
tar -C unpacking --compare -f "$DISK/archive.tar"
mv unpacking unpacked
tar -C unpacked --compare -f "$DISK/archive.tar"
