/* Layered layout of a directed graph (after Sugiyama), and the paths of its edges. The browser
 * positions the boxes within their layers, and the paths are computed from those positions. */

/* Returns the edges that close a cycle, and the vertices in an order in which all other edges
 * point forward. The search begins at the vertices that have no incoming edge. */
function breakCycles(vertices, edges) {
  const [seen, open, backward, order] = [new Set(), new Set(), new Set(), []];
  const visit = (vertex) => {
    if (seen.has(vertex)) return;
    seen.add(vertex);
    open.add(vertex);
    for (const edge of edges.filter((e) => e.from === vertex)) {
      if (open.has(edge.to)) backward.add(edge);
      visit(edge.to);
    }
    open.delete(vertex);
    order.unshift(vertex);
  };
  vertices.filter((vertex) => !edges.some((edge) => edge.to === vertex)).forEach(visit);
  vertices.forEach(visit);
  return {backward, order};
}

/* Arranges vertices, which are any objects, given edges as {from, to}. Returns the layers, and for
 * each edge a route {edge, isBackward, stops}. An edge that skips layers has a stop {isGap: true}
 * in each of them, which keeps it clear of the boxes. */
function arrange(vertices, edges) {
  const {backward, order} = breakCycles(vertices, edges);
  const forward = edges.filter((edge) => !backward.has(edge));
  const depth = new Map();
  for (const vertex of order) {
    const before = forward.filter((edge) => edge.to === vertex).map((edge) => depth.get(edge.from));
    depth.set(vertex, Math.max(-1, ...before) + 1);
  }
  // Move each vertex up to its nearest successor, so that a short branch begins where it merges.
  for (const vertex of [...order].reverse()) {
    const after = forward.filter((edge) => edge.from === vertex).map((edge) => depth.get(edge.to));
    if (after.length > 0) depth.set(vertex, Math.min(...after) - 1);
  }

  const layers = Array.from({length: Math.max(...depth.values()) + 1}, () => []);
  for (const vertex of vertices) layers[depth.get(vertex)].push(vertex);
  const routes = edges.map((edge) => {
    const gaps = layers.slice(depth.get(edge.from) + 1, depth.get(edge.to)).map((layer) => {
      layer.push({isGap: true});
      return layer.at(-1);
    });
    return {edge, isBackward: backward.has(edge), stops: [edge.from, ...gaps, edge.to]};
  });
  reduceCrossings(layers, routes.filter((route) => !route.isBackward));
  return {layers, routes};
}

/* Sorts each layer by the mean position of its vertices' predecessors. */
function reduceCrossings(layers, routes) {
  const steps = routes.flatMap(({stops}) => stops.slice(1).map((to, i) => [stops[i], to]));
  for (let i = 1; i < layers.length; i++) {
    const position = (vertex) => {
      const places = steps.filter(([, to]) => to === vertex)
        .map(([from]) => layers[i - 1].indexOf(from));
      return places.length > 0 ? sum(places) / places.length : layers[i - 1].length;
    };
    layers[i].sort((a, b) => position(a) - position(b));
  }
}

/* The paths below are lists of [SVG command, ...points]. A point is [along, across], relative to
 * the direction of the flow, and a box is {start, end, middle}. */

function forwardPath(boxes) {
  return [["M", [boxes[0].end, boxes[0].middle]], ...boxes.slice(1).flatMap((to, i) => {
    const from = boxes[i];
    const half = (from.end + to.start) / 2;
    const curve = ["C", [half, from.middle], [half - 4, to.middle], [to.start - 7, to.middle]];
    return [curve, ["L", [i === boxes.length - 2 ? to.start : to.end, to.middle]]];
  })];
}

/* Returns around the outside of the graph, in a lane at the distance `lane` across the flow. */
function backwardPath(from, to, lane) {
  const [out, back] = [from.end + 12, to.start - 18];
  return [["M", [from.end, from.middle]], ["L", [out, from.middle], [out, lane], [back, lane],
    [back, to.middle], [to.start, to.middle]]];
}

function arrowhead({start, middle}) {
  return [["M", [start, middle]], ["L", [start - 7, middle - 4], [start - 7, middle + 4]], ["Z"]];
}
