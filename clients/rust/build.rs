//! Finds libweft with pkg-config.

use std::process;

/// The first release with all the functions that `src/sys.rs` declares.
const OLDEST_LIBRARY: &str = "0.16";

fn main() {
    println!("cargo:rerun-if-changed=build.rs");
    let library = pkg_config::Config::new().atleast_version(OLDEST_LIBRARY).probe("weft");
    if let Err(error) = library {
        eprintln!(
            "{error}

The crate weft needs pkg-config, and libweft {OLDEST_LIBRARY} or newer. Install Weft's Debian \
package libweft-dev, or run `./dev install` in Weft's source tree.

After `./dev install PREFIX`, also set these variables:

    export PKG_CONFIG_PATH=PREFIX/lib/pkgconfig LD_LIBRARY_PATH=PREFIX/lib"
        );
        process::exit(1);
    }
}
