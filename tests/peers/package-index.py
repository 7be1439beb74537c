"""Builds a package index and a conda channel in the current directory, for python-packages.test.ts.

Arguments: micromamba's root prefix, and the conda environments whose packages the channel has.
"""

import importlib.metadata
import importlib.util
import json
import os
import pathlib
import sys
import zipfile

root, *prefixes = map(pathlib.Path, sys.argv[1:])


def wheel(name, version, files, requires=()):
    """``files`` maps a path in the wheel to a text or a local path."""
    stem = f"{name.replace('-', '_')}-{version}"
    needs = "".join(f"Requires-Dist: {each}\n" for each in requires)
    files[f"{stem}.dist-info/METADATA"] = f"Metadata-Version: 2.1\nName: {name}\nVersion: {version}\n{needs}"
    files[f"{stem}.dist-info/WHEEL"] = "Wheel-Version: 1.0\nRoot-Is-Purelib: true\nTag: py3-none-any\n"
    files[f"{stem}.dist-info/RECORD"] = "".join(f"{path},,\n" for path in [*files, f"{stem}.dist-info/RECORD"])
    os.makedirs(f"simple/{name}", exist_ok=True)
    with zipfile.ZipFile(f"simple/{name}/{stem}-py3-none-any.whl", "w") as archive:
        for path, content in files.items():
            archive.writestr(path, content) if isinstance(content, str) else archive.write(content, path)


def repack(name, module, requires=()):
    """Makes a wheel from one of Debian's packages."""
    origin = pathlib.Path(importlib.util.find_spec(module).origin)
    top = origin.parent if origin.name == "__init__.py" else origin
    paths = [it for it in (top, *top.rglob("*")) if it.is_file() and not {"__pycache__", "tests"} & {*it.parts}]
    files = {str(path.relative_to(top.parent)): path for path in paths}
    wheel(name, importlib.metadata.version(name).partition("+")[0], files, requires)


for version in (1, 2):
    wheel("dep", version, {"dep.py": f"version = {version}\nclass Version{version}: pass"})
    wheel("shop-lib", version, {"shop.py": f"import dep\nversions = {version}, dep.version"}, ["dep"])
wheel("private", 1, {"private.py": "word = 'local'"})
os.rename("simple/private", "private")
wheel("private", 1, {"private.py": "word = 'public'"})
for name in ("cloudpickle", "joblib", "numpy", "threadpoolctl"):
    repack(name, name)
repack("scipy", "scipy", ["numpy"])
repack("scikit-learn", "sklearn", ["joblib", "scipy", "threadpoolctl"])

paths = {path.name: path for prefix in prefixes for path in prefix.glob("conda-meta/*.json")}
records = [json.loads(path.read_text()) for path in paths.values()]
for subdir in {"noarch", *(record["subdir"] for record in records)}:
    os.makedirs(f"conda-forge/{subdir}")
    index = {"packages": {}, "packages.conda": {}}
    for record in (each for each in records if each["subdir"] == subdir):
        os.symlink(next(root.rglob(record["fn"])), f"conda-forge/{subdir}/{record['fn']}")
        fields = ("name", "version", "build", "build_number", "depends", "noarch", "sha256", "size", "subdir")
        section = "packages.conda" if record["fn"].endswith(".conda") else "packages"
        index[section][record["fn"]] = {field: record[field] for field in fields if record.get(field) is not None}
    pathlib.Path(f"conda-forge/{subdir}/repodata.json").write_text(json.dumps(index))
