# Adds the program to Weft's image. README.md shows how to build the images weft-sdk and weft.
FROM weft-sdk AS build
COPY count.c .
# The program is linked statically, because Weft's image has no C library.
RUN cc -O2 -Wall -Wextra -static count.c -o /count -lweft

FROM weft
COPY --from=build /count /usr/bin/count
# Peers need no data directory. Without one, a node derives its id from the container's host name.
ENV WEFT_NODE_DATA_DIR=
CMD ["run", "--", "count"]
