"""Each part of the Python library imports only the parts below it."""

import ast
import importlib.util
import pathlib
import subprocess
import sys
import tempfile
import unittest
import zipfile

SOURCE = pathlib.Path(__file__).resolve().parents[3] / "clients/python/src"
# A part is a package or a module directly in `weft`. The lowest comes first.
ORDER = ["_native", "_base", "_protocol", "_streams", "_peer_messages", "_peers", "_group",
         "_sources", "_sinks", "_batches", "_keeper", "_client", "aio", "postgres", "sqlalchemy",
         "django", "testing", "__init__"]


def imported_names(text, package):
    for node in ast.walk(ast.parse(text)):
        if isinstance(node, ast.Import):
            yield from (alias.name for alias in node.names)
        elif isinstance(node, ast.ImportFrom):
            module = importlib.util.resolve_name("." * node.level + (node.module or ""), package)
            yield from (f"{module}.{alias.name}" for alias in node.names)


def upward_imports(module, text):
    permitted = [["weft", part] for part in ORDER[:ORDER.index(module.split(".")[1]) + 1]]
    return [name for name in imported_names(text, module.rpartition(".")[0])
            if name.split(".")[0] == "weft" and name.split(".")[:2] not in permitted]


class Packages(unittest.TestCase):
    def setUp(self):
        self.paths = {".".join(path.relative_to(SOURCE).with_suffix("").parts): path
                      for path in SOURCE.glob("weft/**/*.py*") if path.suffix == ".py"}

    def test_every_part_has_a_place_in_the_order(self):
        self.assertEqual({module.split(".")[1] for module in self.paths}, set(ORDER[1:]))

    def test_import_from_a_zip_file_names_that_file(self):
        with tempfile.NamedTemporaryFile(suffix=".pyz") as file:
            with zipfile.ZipFile(file.name, "w") as archive:
                for path in self.paths.values():
                    archive.write(path, path.relative_to(SOURCE))
            code = f"import sys; sys.path.insert(0, {file.name!r}); import weft"
            errors = subprocess.run([sys.executable, "-I", "-c", code], capture_output=True,
                                    text=True, check=False).stderr
        self.assertRegex(errors, f"\nImportError: .* inside the zip file {file.name}, .* Unpack")

    def test_no_module_imports_a_higher_part(self):
        for module, path in self.paths.items():
            with self.subTest(module):
                self.assertEqual(upward_imports(module, path.read_bytes()), [])

    def test_every_form_of_upward_import_is_found(self):
        for text in ("from .._peers.flow import Plan", "from .. import _peers", "import weft",
                     "from weft import Node", "def late(): import weft.aio"):
            with self.subTest(text):
                self.assertEqual(len(upward_imports("weft._streams.requests", text)), 1)


if __name__ == "__main__":
    unittest.main()
