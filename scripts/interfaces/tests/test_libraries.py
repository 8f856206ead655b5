"""Planted changes of the public API in Python, Java and Rust."""

from typing import ClassVar

from interfaces.kinds import java, objects, python
from interfaces.tests.planting import Planting


class Python(Planting):
    kind = python.PYTHON
    files: ClassVar = {
        "clients/python/pyproject.toml": """
            [project]
            name = "forebay"
            entry-points."fsspec.specs".forebay = "forebay:Files"
        """,
        "clients/python/src/forebay/__init__.py": """
            from .inner import Files, Missing, ahead
            __all__ = ["Files", "Missing", "ahead"]
        """,
        "clients/python/src/forebay/torch.py": '__all__ = ["LIMIT"]\nLIMIT = 1',
        "clients/python/src/forebay/inner.py": """
            def ahead(paths, /, *, options=None, strict): ...
            def helper(): ...
            class Missing(OSError): pass
            class Base:
                def close(self, *handles): ...
            class Files(Base):
                protocol = "forebay"
                def ls(self, path, detail=True, depth=1, **rest): ...
                def _split(self): ...
        """,
    }

    def test_breaks(self):
        self.caught("forebay.ahead is missing", (', "ahead"', ""))
        self.caught("forebay.torch is missing", ('__all__ = ["LIMIT"]', ""))
        self.caught("Files.ls is missing", ("def ls", "def list"))
        self.caught("Files.close is missing", ("(Base)", ""))
        self.caught("Files.protocol is missing", ("protocol", "scheme"))
        self.caught("Missing base OSError is missing", ("OSError", "Exception"))
        self.caught("takes async function", ("def ls", "async def ls"))
        self.caught("entry point fsspec.specs forebay is missing", (".forebay =", ".fb ="))

    def test_breaks_of_parameters(self):
        self.caught("ls detail is missing", ("detail", "long"))
        self.caught("ls path is missing", ("path, ", "path, /, "))
        self.caught("ls #3 is missing", ("depth", "*, depth"))
        self.caught("ls ** is missing", (", **rest", ""))
        self.caught("depth is no longer the parameter #3", ("depth", "sort=0, depth"))
        self.caught("* is no longer the parameter #1", ("*handles", "force=0, *handles"))
        self.caught("ls #2 has become required", ("=True", ""))
        self.caught("ahead mode has become required", ("strict", "strict, mode"))
        self.caught("#1 has become required", (" pass", "\n    def __init__(self, claim): ..."))

    def test_compatible_changes(self):
        self.allowed(("helper", "other"), ("_split", "_cut"), ("Base", "Root"), ("rest", "more"))
        self.allowed(("depth=1", "depth=1, sort=False"), ("path, ", "path='', "))
        self.allowed(("paths, /, *, options=None, strict", "names, strict, options=None"))
        self.allowed(("_split(self)", "split(self, path)"))
        self.allowed(("def ls", "def list"), ("def _split(self): ...", "ls = list"))


class Java(Planting):
    kind = java.JAVA
    files: ClassVar = {
        f"{java.SOURCES}/resources/META-INF/services/hadoop.FileSystem": "io.Files # ours",
        f"{java.SOURCES}/java/io/Files.java": """
            package io;
            import hadoop.Path;
            public class Files extends FileSystem implements Closeable {
              private static final String KEY = "fs.forebay.root";
              public static final int PORT = 1;
              @Override
              public boolean delete(final Path path, int... flags) throws IOException {}
              protected void check() {}
              void internal() {}
              public interface Listener { void changed(); }
              public enum Mode { READ, WRITE }
              public record Range(long start) {}
            }
            class Helper { public void help() {} }
        """,
    }

    def test_breaks(self):
        delete = "io.Files#delete(hadoop.Path, int...)"
        self.caught("io.Files is missing", ("public class", "class"))
        self.caught(f"{delete} is missing", ("delete", "remove"))
        self.caught(f"{delete} is missing", ("path,", "path, boolean force,"))
        self.caught(f"{delete} is missing", ("hadoop.Path", "java.nio.file.Path"))
        self.caught(f"{delete} @public is missing", ("public boolean", "protected boolean"))
        self.caught("was void and is void throws Late", ("check()", "check() throws Late"))
        self.caught("#check() is missing", ("protected", "private"))
        self.caught("#PORT was int and is long", ("int PORT", "long PORT"))
        self.caught("#PORT @static is missing", ("public static", "public"))
        self.caught("Files#new() is missing", ("void internal()", "public Files(int size)"))
        self.caught("Files @not final is missing", ("public class", "public final class"))
        self.caught("base Closeable is missing", (" implements Closeable", ""))
        self.caught("#lost() has become abstract", ("changed();", "changed(); void lost();"))
        self.caught("Mode#WRITE is missing", (", WRITE", ""))
        self.caught("Range#start() is missing", ("start", "first"))
        self.caught("key fs.forebay.root is missing", (".root", ".home"))
        self.caught("service hadoop.FileSystem io.Files is missing", ("io.Files #", "#"))

    def test_compatible_changes(self):
        self.allowed(("internal", "other"), ("help", "aid"), ("KEY", "ROOT"))
        self.allowed(("final Path path", "hadoop.Path file"), ("protected", "public"))
        self.allowed(("void internal()", "public Files() {} public void check(int depth)"))
        self.allowed(("void changed();", "default void changed() {} default void lost() {}"))


class Rust(Planting):
    kind = objects.RUST
    files: ClassVar = {
        "dataplane/vfs/src/volume/names.rs": """
            impl Objects {
                pub async fn remove(&self, (parent, name): Place) -> Result<Objects> {}
                pub fn check(&self) {}
            }
            impl Drafts {
                pub fn count(&self) {}
            }
        """
    }

    def test_breaks(self):
        self.caught("Objects::remove is missing", ("remove", "delete"))
        self.caught("Objects::remove is missing", ("pub async", "pub(super) async"))
        self.caught("is async fn(&self, Place, bool)", ("Place", "Place, force: bool"))
        self.caught("is async fn(&mut self", ("&self", "&mut self"))
        self.caught("-> Option<Objects>", ("Result", "Option"))

    def test_compatible_changes(self):
        self.allowed(("check", "verify"), ("count", "len"))
        self.allowed(
            ("(parent, name): Place", "\nat: crate::Place,\n"), ("<Objects>", "<\nSelf,\n>")
        )
