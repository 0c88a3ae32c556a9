"""Adds the optional extension to the package that pyproject.toml describes.

It is compiled from the C library's sources, so this directory must be inside Weft's source tree. If
it cannot be compiled, the package is installed without it."""

import copy
import pathlib
import sys
import sysconfig

from setuptools import Extension, setup
from setuptools.command.build_ext import build_ext

ROOT = pathlib.Path(__file__).resolve().parent.parent.parent
NATIVE = ROOT / "clients/python/native"


class BuildFromTree(build_ext):
    """Always compiles the extension afresh. setuptools would keep the result of an earlier build
    when only a header has changed, and would install that result if the compiler fails."""

    def run(self) -> None:
        # In an editable installation, this is the copy among the modules.
        self.remove_earlier_build(EXTENSION)
        super().run()

    def build_extension(self, ext: Extension) -> None:
        self.remove_earlier_build(ext)
        # Only a copy names the sources, because setuptools refuses to list files outside the
        # package.
        with_sources = copy.copy(ext)
        patterns = (NATIVE / "sources.txt").read_text(encoding="utf-8").split()
        with_sources.sources = sorted(
            str(path) for pattern in patterns for path in ROOT.glob(pattern))
        super().build_extension(with_sources)

    def get_ext_filename(self, fullname: str) -> str:
        # Python 3.15 would add the platform to the name, and older releases would not find that.
        return fullname.replace(".", "/") + ".abi3.so"

    def remove_earlier_build(self, ext: Extension) -> None:
        pathlib.Path(self.get_ext_fullpath(ext.name)).unlink(missing_ok=True)


EXTENSION = Extension(
    "weft._native", [], optional=True, py_limited_api=True, include_dirs=[str(ROOT)],
    define_macros=[("_POSIX_C_SOURCE", "200809L"), ("_DEFAULT_SOURCE", None)],
    undef_macros=["NDEBUG"],
    extra_compile_args=["-std=c11", "-O2", "-g0", "-flto", "-fvisibility=hidden"],
    extra_link_args=["-O2", "-flto", f"-Wl,--version-script={NATIVE / 'exports.map'}"])
IS_SUPPORTED = (sys.platform == "linux" and sys.implementation.name == "cpython"
                and sys.version_info >= (3, 11) and not sysconfig.get_config_var("Py_GIL_DISABLED"))

if IS_SUPPORTED and (ROOT / "clients/c/weft.h").exists():
    setup(ext_modules=[EXTENSION], cmdclass={"build_ext": BuildFromTree},
          options={"bdist_wheel": {"py_limited_api": "cp311"}})
else:
    setup()
