"""Where a C file can be changed a little, and how.

A mutant is the file with one comparison or sign flipped, one simple statement
dropped, one number off by one, or one `!` gone, inside of a function. Assertions
stay as they are: they are what notices. The tokens of C are enough for that; what
comes out need not compile, and the compiler says so soon enough.
"""

import re

TOKEN = re.compile(r"""
      (?P<skip>   /\*.*?\*/ | ^[ \t]*\#(?:\\\n|[^\n])*
                | "(?:\\.|[^"\\])*" | '(?:\\.|[^'\\])*' | \s+ )
    | (?P<word>   [A-Za-z_]\w* )
    | (?P<number> 0[xX][0-9a-fA-F]+[uUlL]* | \d+(?:\.\d+)?[uUlL]* )
    | (?P<sign>   <<=|>>=|->|\+\+|--|<<|>>|<=|>=|==|!=|&&|\|\||[-+*/%&|^]=|. )
""", re.X | re.S | re.M)

FLIPS = {
    "<": ["<=", ">="], "<=": ["<", ">"], ">": [">=", "<="], ">=": [">", "<"],
    "==": ["!="], "!=": ["=="], "&&": ["||"], "||": ["&&"],
    "+": ["-"], "-": ["+"], "++": ["--"], "--": ["++"], "+=": ["-="], "-=": ["+="],
    "true": ["false"], "false": ["true"],
}


class Token:
    def __init__(self, match):
        self.kind = match.lastgroup
        self.text = match.group()
        self.start, self.end = match.span()


class Mutant:
    """One change of one file: the text between two places becomes another."""

    def __init__(self, path, function, text, start, end, new, kind):
        self.path, self.function, self.kind = path, function, kind
        self.line = text.count("\n", 0, start) + 1
        begin, stop = text.rfind("\n", 0, start) + 1, text.find("\n", end)
        self.before = " ".join(text[begin:stop].split())
        self.after = " ".join((text[begin:start] + new + text[end:stop]).split())
        self.text = text[:start] + new + text[end:]

    def key(self):
        """Identifies the mutant in survivors.txt, even after its line has moved."""
        return self.path, self.function, self.before, self.after

    def __str__(self):
        return (f"{self.path}:{self.line}: {self.kind} in {self.function}\n"
                f"    - {self.before}\n    + {self.after}")


def tokens_of(text):
    return [t for t in map(Token, TOKEN.finditer(text)) if t.kind != "skip"]


def function_before(tokens, i):
    """Returns the name of the function whose body opens at token i, or None for another brace."""
    if tokens[i - 1].text != ")":
        return None
    depth = 0
    for k in range(i - 1, 0, -1):
        depth += (tokens[k].text == ")") - (tokens[k].text == "(")
        if depth == 0:
            return tokens[k - 1].text
    return None


def bodies(tokens):
    """Yields the function's name and the token's index for each token inside a function."""
    depth, function = 0, None
    for i, t in enumerate(tokens):
        if t.text == "{":
            if depth == 0:
                function = function_before(tokens, i)
            depth += 1
        elif t.text == "}":
            depth -= 1
        elif depth > 0 and function:
            yield function, i


def statement_end(tokens, i):
    """Where the simple statement that begins at i ends; None if it is none."""
    depth = 0
    for k in range(i, len(tokens)):
        text = tokens[k].text
        if text in "({[":
            if text == "{":
                return None
            depth += 1
        elif text in ")}]":
            depth -= 1
            if depth < 0:
                return None
        elif text == ";" and depth == 0:
            return k
    return None


def is_droppable(tokens, i, end):
    """An assignment, a call, or a step; no declaration, jump, return, or assertion."""
    words = [t.text for t in tokens[i:end]]
    if words[0] in {"return", "break", "continue", "goto", "case", "default", "else", "if",
                    "for", "while", "do", "switch", "assert", "static_assert", "const",
                    "static", "struct", "enum", "unsigned", "char", "bool", "int", "size_t",
                    "double", "void"}:
        return False
    if re.fullmatch(r"u?int\d+_t|ptrdiff_t|FILE", words[0]):
        return False
    return any(w in {"=", "(", "++", "--", "+=", "-=", "|=", "&=", "^="} for w in words)


def is_within_assert(tokens, i):
    k = i
    while k > 0 and tokens[k].text not in {";", "{", "}"}:
        if tokens[k].text in {"assert", "static_assert"}:
            return True
        k -= 1
    return False


def is_binary(tokens, i):
    before = tokens[i - 1]
    return before.kind in {"word", "number"} and before.text not in {"return", "case"} or \
        before.text in {")", "]"}


def is_unary(tokens, i):
    return tokens[i].text in "+-" and not is_binary(tokens, i)


def changes_of_token(tokens, i):
    t = tokens[i]
    if t.text in FLIPS and not is_unary(tokens, i):
        for new in FLIPS[t.text]:
            yield new, "flipped"
    if t.kind == "number" and "." not in t.text and tokens[i - 1].text != "[":
        match = re.fullmatch(r"(\d+|0[xX][0-9a-fA-F]+)([uUlL]*)", t.text)
        yield f"{int(match[1], 0) + 1}{match[2]}", "off by one"
    if t.text == "!":
        yield "", "not negated"


def mutants_of(root, path):
    """Every mutant of one file, which is named from the root of the tree."""
    text = (root / path).read_text()
    tokens = tokens_of(text)
    for function, i in bodies(tokens):
        if is_within_assert(tokens, i):
            continue
        for new, kind in changes_of_token(tokens, i):
            yield Mutant(path, function, text, tokens[i].start, tokens[i].end, new, kind)
        if tokens[i - 1].text in {";", "{", "}"} and tokens[i].kind == "word":
            end = statement_end(tokens, i)
            if end is not None and is_droppable(tokens, i, end):
                yield Mutant(path, function, text, tokens[i].start, tokens[end].end, ";", "dropped")
