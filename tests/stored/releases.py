"""The programs of earlier releases, built from this repository's history for the recorders."""

import os
import sys

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), os.pardir, "e2e"))

from support.released import V0_15, V0_16, released_libweft, released_python, released_weft

__all__ = ["RELEASES", "V0_16", "released_libweft", "released_python", "released_weft"]

V0_1 = "46fdcfd"
V0_2 = "1c6a257"
V0_3 = "2b00565"
V0_4 = "88889e7b"
V0_5 = "a700c1ff"
V0_6 = "7fdc5c1e"
V0_7 = "b0745aef"
V0_8 = "2d7ac90e"
V0_9 = "f50b7339"
V0_10 = "1a8904a9"
V0_11 = "22a3e360"
V0_12 = "143abd84"
V0_13 = "f2cdf011"
V0_14 = "bdfcb418"
RELEASES = {
    "0.1": V0_1, "0.2": V0_2, "0.3": V0_3, "0.4": V0_4, "0.5": V0_5, "0.6": V0_6, "0.7": V0_7,
    "0.8": V0_8, "0.9": V0_9, "0.10": V0_10, "0.11": V0_11, "0.12": V0_12, "0.13": V0_13,
    "0.14": V0_14, "0.15": V0_15, "0.16": V0_16,
}
