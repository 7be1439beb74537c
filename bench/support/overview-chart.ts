/** Draws the chart at the top of bench/RESULTS.md. */

/** The label of each bar, and a pattern for the name of its figure. */
const bars = [
  ['Short commands / GNU parallel', /^`muster map`.* in the sandbox/],
  ['… with a read-only mount / GNU parallel', /^`muster map`.* read-only mount/],
  ['… with a 1 kB input and output / GNU parallel', /^`muster map`.* 1 kB input/],
  ['Files of 200 kB / GNU parallel', /^`muster map` over files of 200 kB on one machine/],
  ['Files of 3 MB / GNU parallel', /^`muster map` over files of 3 MB on one machine/],
  ['sbatch --array / Slurm', /^`sbatch --array`/],
  ['Python calls in batches / Ray', /^Python.* in batches/],
  ['HTTPS with HTTP/1.1 / HAProxy', /^Gateway.* a local replica/],
  ['HTTPS with HTTP/2 / HAProxy', /^Gateway.* HTTP\/2, relative to HAProxy/],
  ['HTTPS with HTTP/1.1 / Caddy', /^Gateway.* HTTP\/1.1, relative to Caddy/],
  ['HTTPS with HTTP/2 / Caddy', /^Gateway.* HTTP\/2, relative to Caddy/],
  ['Reads of a served share / two HAProxy processes', /^Reads of a served share: throughput/],
  ['A new input to another node / rsync over SSH', /^A new .* to another node/],
  ['A new 1 GiB input on one machine / rsync', /^A new 1 GiB input:/],
  ['Remote memory reads with TLS / Redis', /^Remote memory.* 50 × 1 requests in flight, TLS/],
] as const;
const left = 310;
const top = 44;
const rowHeight = 26;
const unitWidth = 130;
/** Longer bars are cut off, so that the others remain readable. */
const ratioMax = 3;

export function overviewChart(
  figures: readonly { readonly name: string; readonly value: number }[],
): string {
  const rows = bars.flatMap(([label, pattern]) =>
    figures.filter(({ name }) => pattern.test(name)).map(({ value }) => ({ label, value })),
  );
  const bottom = top + rows.length * rowHeight;
  const parity = left + unitWidth;
  const shapes = rows.map(({ label, value }, at) => {
    const y = top + at * rowHeight;
    const width = Math.round(Math.min(value, ratioMax) * unitWidth);
    return `<text x="${left - 8}" y="${y + 14}" text-anchor="end">${label}</text>
<rect x="${left}" y="${y}" width="${width}" height="18" fill="${value < 1 ? '#e69f00' : '#0072b2'}"/>
<text x="${Math.max(left + width, parity) + 6}" y="${y + 14}">${value > ratioMax ? '» ' : ''}${value.toPrecision(2)}×</text>`;
  });
  return `<svg xmlns="http://www.w3.org/2000/svg" width="770" height="${bottom + 26}" font-family="sans-serif" font-size="13">
<title>Throughput relative to other programs</title>
<rect width="100%" height="100%" fill="#fff"/>
<text x="385" y="24" text-anchor="middle" font-weight="bold">Muster’s throughput relative to another program (longer is faster)</text>
${shapes.join('\n')}
<path d="M${parity} ${top - 6}V${bottom}" stroke="#000" stroke-dasharray="3"/>
<text x="${parity}" y="${bottom + 16}" text-anchor="middle">equal</text>
</svg>
`;
}
