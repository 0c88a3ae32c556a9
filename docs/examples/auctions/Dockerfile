# Adds the program to Weft's image. README.md shows how to build the images weft-sdk and weft.
FROM weft-sdk AS build
COPY *.c *.h ./
# The program is linked statically, because Weft's image has no C library.
RUN cc -O2 -Wall -Wextra -static *.c -o /auctions -lweft

FROM weft
COPY --from=build /auctions /usr/bin/auctions
# All state is in the shared store, so a node needs neither a data directory nor a fixed id.
ENV WEFT_NODE_DATA_DIR=
CMD ["run", "--", "auctions", "/data/input", "/data/store"]
