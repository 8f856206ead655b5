# Clones a repository, changes it, and checks every object.
export GIT_CONFIG_GLOBAL=/dev/null GIT_AUTHOR_NAME=test GIT_COMMITTER_NAME=test EMAIL=test@example.org
git init -q -b main "$DISK/origin"
cp -r "$SOURCES/docs" "$SOURCES/scripts" "$DISK/origin"
ln -s docs/start/local.md "$DISK/origin/link"
git -C "$DISK/origin" add .
git -C "$DISK/origin" commit -q -m first

git clone -q "file://$DISK/origin" clone
cd clone
git switch -q -c change
echo more >>docs/start/local.md
git mv scripts tools
git commit -q -a -m second
git switch -q main
git merge -q change
git gc -q
git fsck --strict
test -z "$(git status --porcelain)"
test -x tools/chart
