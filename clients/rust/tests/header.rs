//! Translates `src/sys.rs` into assertions, which the C compiler checks against the headers.

mod support;

fn c_type(rust: &str) -> String {
    if let Some(target) = rust.strip_prefix("*const ") {
        return format!("{} const *", c_type(target));
    }
    if let Some(target) = rust.strip_prefix("*mut ") {
        return format!("{} *", c_type(target));
    }
    match rust {
        "" => "void".into(),
        "u32" => "uint32_t".into(),
        "u64" => "uint64_t".into(),
        "usize" => "size_t".into(),
        "c_uint" => "unsigned".into(),
        "c_char" | "c_int" | "c_short" | "c_void" => rust[2..].into(),
        "weft_wake_function" => "weft_wake_function *".into(),
        "Option<weft_release_function>" => "weft_release_function *".into(),
        "Option<weft_log_function>" => "weft_log_function *".into(),
        _ => format!("struct {rust}"),
    }
}

/// Returns the names and C types in a list of parameters or fields.
fn members(list: &str) -> impl Iterator<Item = (&str, String)> {
    let pairs = list.split(',').filter_map(|member| member.split_once(": "));
    pairs.map(|(name, rust)| (name.trim().trim_start_matches("pub "), c_type(rust.trim())))
}

/// Converts the text from a function's opening parenthesis to its end.
fn function_type(signature: &str) -> String {
    let (parameters, result) = signature.split_once(')').unwrap();
    let parameters: Vec<_> = members(parameters).map(|(_, c)| c).collect();
    let parameters = if parameters.is_empty() { "void".into() } else { parameters.join(", ") };
    format!("{} ({parameters})", c_type(result.trim_start_matches(" -> ")))
}

fn items<'a>(source: &'a str, start: &'a str, end: char) -> impl Iterator<Item = &'a str> {
    source.split(start).skip(1).map(move |rest| rest.split(end).next().unwrap())
}

#[test]
fn declarations_agree_with_the_header() {
    let rust = include_str!("../src/sys.rs");
    let headers = ["errno", "poll", "pthread", "string", "weft"];
    let mut c = headers.map(|name| format!("#include <{name}.h>\n")).concat();
    c += concat!("#include \"", env!("CARGO_MANIFEST_DIR"), "/tree/embedded/weft_embedded.h\"\n");
    let mut conditions = Vec::new();
    let same = |a: &str, b: &str| format!("__builtin_types_compatible_p({a}, {b})");

    for constant in items(rust, "pub const ", ';') {
        let (name, rest) = constant.split_once(':').unwrap();
        conditions.push(format!("{name} == {}", rest.split_once('=').unwrap().1));
    }
    for function in items(rust, "pub fn ", ';') {
        let (name, signature) = function.split_once('(').unwrap();
        conditions.push(same(&format!("__typeof__({name})"), &function_type(signature)));
    }
    for alias in items(rust, "pub type ", ';') {
        let signature = alias.split_once('(').unwrap().1;
        conditions.push(same(alias.split(' ').next().unwrap(), &function_type(signature)));
    }
    for definition in items(rust, "#[repr(C)]\npub struct ", '}') {
        let Some((name, fields)) = definition.split_once(" {") else {
            continue; // The struct is opaque.
        };
        let copy: String = members(fields).map(|(field, c)| format!("{c} {field};")).collect();
        c += &format!("struct copy_of_{name} {{ {copy} }};\n");
        conditions.push(format!("sizeof(struct {name}) == sizeof(struct copy_of_{name})"));
        for (field, c) in members(fields) {
            conditions.push(same(&format!("__typeof__(((struct {name} *)0)->{field})"), &c));
            let offset = |name: &str| format!("offsetof(struct {name}, {field})");
            conditions.push(format!("{} == {}", offset(name), offset(&format!("copy_of_{name}"))));
        }
    }

    assert!(conditions.len() > 80, "only {} declarations were found", conditions.len());
    for condition in conditions {
        c += &format!("_Static_assert({condition}, \"{condition}\");\n");
    }
    support::compile_c(&(c + "int main(void) { return 0; }\n"), "header");
}

#[test]
fn crate_has_the_version_of_the_library() {
    let exact = concat!("--exact-version=", env!("CARGO_PKG_VERSION"));
    let status = std::process::Command::new("pkg-config").args([exact, "weft"]).status();
    assert!(status.unwrap().success(), "update the version in Cargo.toml and the lock files");
}
