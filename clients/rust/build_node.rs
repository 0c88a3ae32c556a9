//! The part of the build script that compiles and links the embedded node.
//!
//! The folder `tree` has symbolic links to the node's sources, which `cargo package` and
//! `cargo vendor` replace by copies. `tree/embedded/library.cmake` describes what CMake produces.

use std::ffi::{OsStr, OsString};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::{env, fs, io};

use crate::variable;

/// CMake names the missing ones of these Debian packages, but only if it can run.
const PACKAGES: &str = "gcc make cmake pkg-config libuv1-dev libinih-dev libbsd-dev libzstd-dev \
                        libxxhash-dev libjson-c-dev";

/// Like the crates `cc` and `pkg-config`, we also accept these with the name of the target.
const TOOL_VARIABLES: [&str; 5] = [
    "CMAKE_TOOLCHAIN_FILE",
    "PKG_CONFIG",
    "PKG_CONFIG_LIBDIR",
    "PKG_CONFIG_PATH",
    "PKG_CONFIG_SYSROOT_DIR",
];

pub fn link() -> Result<(), String> {
    let output = PathBuf::from(cargo("OUT_DIR"));
    let name = match variable("LIBWEFT_DYNAMIC") {
        Some(_) => "libweft-embedded-bare",
        None => "libweft-embedded",
    };
    let build = match variable("LIBWEFT_BUILD") {
        Some(build) => {
            println!("cargo:rerun-if-changed={}/{name}.a", build.display());
            build
        }
        None => compile(&output)?,
    };

    let archive = build.join(format!("{name}.a"));
    let archive = archive.canonicalize().map_err(at(&archive))?;
    copy(&archive, &output.join("libweft_node.a"))?;
    println!("cargo:rustc-link-search=native={}", output.display());
    println!("cargo:rustc-link-lib=static=weft_node");

    // An installed archive has neither of these two files beside it.
    let notices = fs::read_to_string(archive.with_extension("txt")).unwrap_or_else(|_| {
        let lack = format!("{} came without its license notices.", archive.display());
        println!("cargo:warning={lack} Unset LIBWEFT_BUILD before you distribute the program.");
        lack
    });
    fs::write(output.join("licenses.txt"), notices).map_err(at(&output))?;
    for flag in fs::read_to_string(archive.with_extension("flags")).unwrap_or_default().lines() {
        match flag.split_at_checked(2) {
            Some(("-l", "dl" | "pthread" | "rt")) => {} // The standard library links these.
            Some(("-l", library)) => println!("cargo:rustc-link-lib=dylib={library}"),
            Some(("-L", directory)) => println!("cargo:rustc-link-search=native={directory}"),
            _ => {}
        }
    }
    Ok(())
}

/// Returns the build directory.
fn compile(output: &Path) -> Result<PathBuf, String> {
    let tree = Path::new(&cargo("CARGO_MANIFEST_DIR")).join("tree");
    let build = output.join("node");
    println!("cargo:rerun-if-changed=tree");
    if !tree.join("node").is_dir() {
        return Err(format!(
            "{} lacks the node's sources. It has symbolic links into Weft's repository, so copy \
             the crate with `cargo vendor` or `cargo package`.",
            tree.display()
        ));
    }

    let mut configure = Command::new("cmake");
    configure.arg("-S").arg(tree).arg("-B").arg(&build).args(["-G", "Unix Makefiles"]);
    configure.args(["-DWEFT_LIBRARIES_ONLY=ON", "-DCMAKE_BUILD_TYPE=Release"]);
    choose_tools(&mut configure)?;
    configure.arg(define("WEFT_BUNDLED_SODIUM", choose_libsodium(output)?));

    // CMake remembers the tools and libraries that it has found, even if it is given others.
    let (recipe, stored) = (format!("{configure:?}"), output.join("recipe"));
    if !fs::read_to_string(&stored).is_ok_and(|earlier| earlier == recipe) {
        _ = fs::remove_dir_all(&build);
        fs::write(&stored, recipe).map_err(at(&stored))?;
    }
    run(&mut configure)?;

    let mut make = Command::new("cmake");
    make.arg("--build").arg(&build).args(["--target", "libweft_embedded_archive"]);
    match env::var_os("CARGO_MAKEFLAGS") {
        Some(job_server) => make.env("MAKEFLAGS", job_server),
        None => make.args(["--parallel", &cargo("NUM_JOBS")]),
    };
    run(&mut make)?;
    Ok(build)
}

/// Passes on the tools for Cargo's target. The node is optimized whatever Cargo's profile says,
/// unless `CFLAGS` asks for another level.
fn choose_tools(cmake: &mut Command) -> Result<(), String> {
    let mut tools = cc::Build::new();
    tools.opt_level(2).debug(false).warnings(false).inherit_rustflags(false).cargo_warnings(false);
    let compiler = tools.try_get_compiler().map_err(|error| error.to_string())?;
    let archiver = tools.try_get_archiver().map_err(|error| error.to_string())?;
    require(&[compiler.path().as_os_str(), "make".as_ref(), "cmake".as_ref()])?;

    cmake.arg(define("CMAKE_C_COMPILER", compiler.path()));
    cmake.arg(define("CMAKE_C_FLAGS", compiler.cflags_env())).arg("-DCMAKE_C_FLAGS_RELEASE=");
    cmake.arg(define("CMAKE_AR", archiver.get_program()));
    if !compiler.cc_env().is_empty() {
        cmake.arg(define("CMAKE_C_COMPILER_LAUNCHER", compiler.to_command().get_program()));
    }
    if cargo("TARGET") != cargo("HOST") {
        cmake.arg("-DCMAKE_SYSTEM_NAME=Linux");
        cmake.arg(define("CMAKE_SYSTEM_PROCESSOR", cargo("CARGO_CFG_TARGET_ARCH")));
    }
    for name in TOOL_VARIABLES {
        if let Some(value) = variable_for_target(name) {
            cmake.env(name, value);
        }
    }
    Ok(())
}

fn variable_for_target(name: &str) -> Option<PathBuf> {
    let target = cargo("TARGET");
    let kind = if target == cargo("HOST") { "HOST" } else { "TARGET" };
    variable(&format!("{name}_{target}"))
        .or_else(|| variable(&format!("{name}_{}", target.replace('-', "_"))))
        .or_else(|| variable(&format!("{kind}_{name}")))
        .or_else(|| variable(name))
}

fn require(commands: &[&OsStr]) -> Result<(), String> {
    let is_missing = |name: &&&OsStr| Command::new(name).arg("--version").output().is_err();
    let missing = commands.iter().filter(is_missing).map(|name| name.to_string_lossy());
    let missing = Vec::from_iter(missing).join(", ");
    if missing.is_empty() {
        return Ok(());
    }
    let sodium = if cfg!(feature = "aegis") { "" } else { " libsodium-dev" };
    let mut message = format!(
        "The feature `embedded` needs commands that cannot be run: {missing}. On Debian and \
         Ubuntu, this installs all that it needs:\n  sudo apt-get install {PACKAGES}{sodium}"
    );
    if cargo("TARGET") != cargo("HOST") {
        message += "\nFor another target, install its compiler and its libraries instead.";
    }
    Err(message)
}

/// Returns a directory like those of `tree/packaging/libsodium`, or an empty path for the system's
/// library. The node gets a private copy, so the crate `libsodium-sys-stable` is never linked.
fn choose_libsodium(output: &Path) -> Result<PathBuf, String> {
    if let Some(directory) = variable("LIBWEFT_SODIUM") {
        return Ok(directory);
    }
    if !cfg!(feature = "aegis") {
        return Ok(PathBuf::new());
    }
    // The headers are in the folder src/libsodium/include of libsodium's source.
    let headers = PathBuf::from(env::var_os("DEP_SODIUM_INCLUDE").unwrap_or_default());
    let source = headers.join("../../..");
    if !headers.ends_with("src/libsodium/include") {
        println!("cargo:warning=The node uses the system's libsodium, which may lack AEGIS.");
        return Ok(PathBuf::new());
    }

    let header = headers.join("sodium/version.h");
    let text = fs::read_to_string(&header).map_err(at(&header))?;
    let version = text.split('"').skip_while(|part| !part.ends_with("VERSION_STRING ")).nth(1);
    let directory = output.join("libsodium");
    _ = fs::remove_dir_all(&directory);
    fs::create_dir(&directory).map_err(at(&directory))?;
    fs::write(directory.join("version"), version.unwrap_or("stable")).map_err(at(&directory))?;
    for (name, original) in [
        ("libsodium.a", Path::new(&cargo("DEP_SODIUM_LIB")).join("libsodium.a")),
        ("copyright", source.join("LICENSE")),
        ("include", headers),
    ] {
        std::os::unix::fs::symlink(original, directory.join(name)).map_err(at(&directory))?;
    }
    Ok(directory)
}

/// Returns a variable that Cargo has set.
fn cargo(name: &str) -> String {
    env::var(name).expect(name)
}

fn define(name: &str, value: impl AsRef<OsStr>) -> OsString {
    OsString::from_iter([format!("-D{name}=").as_ref(), value.as_ref()])
}

fn at(path: &Path) -> impl Fn(io::Error) -> String {
    move |error| format!("{}: {error}", path.display())
}

fn copy(from: &Path, to: &Path) -> Result<(), String> {
    fs::copy(from, to).map(drop).map_err(at(from))
}

/// Only the standard error is shown, where CMake names any package that is missing.
fn run(cmake: &mut Command) -> Result<(), String> {
    let output = cmake.output().map_err(at(Path::new("cmake")))?;
    if output.status.success() {
        return Ok(());
    }
    Err(format!("cmake failed:\n{}", String::from_utf8_lossy(&output.stderr)))
}
