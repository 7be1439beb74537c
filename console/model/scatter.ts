/** The axes of a scatter plot. */

export interface Axis<Value> {
  /** From 0 to 100. */
  placeOf(this: void, value: Value): number;
  readonly ticks: readonly Value[];
}

const intervalsMax = 5;
/** Up to this many values are evenly spaced, because those of a sweep often grow by factors. */
const categoriesMax = 8;

/** An axis with round ticks around the values, of which there is at least one. */
export function linearAxis(values: readonly number[]): Axis<number> {
  const low = Math.min(...values);
  const high = Math.max(...values);
  // Dividing first keeps the range of the largest numbers finite.
  const roughStep = high / intervalsMax - low / intervalsMax || Math.abs(low) / intervalsMax || 1;
  const magnitude = 10 ** Math.floor(Math.log10(roughStep));
  const step = magnitude * ([1, 2, 5].find((factor) => factor * magnitude >= roughStep) ?? 10) || 1;
  const first = Math.floor(low / step);
  const intervals = Math.min(2 * intervalsMax, Math.max(1, Math.ceil(high / step) - first));
  return {
    placeOf: (value) => (100 * (value / step - first)) / intervals,
    ticks: Array.from({ length: intervals + 1 }, (_, at) =>
      Number(((first + at) * step).toPrecision(12)),
    ),
  };
}

/** An axis for the values of a parameter. */
export function parameterAxis(values: readonly (string | number)[]): Axis<string | number> {
  const distinct = [...new Set(values)];
  const numbers = distinct.filter((value) => typeof value === 'number').sort((a, b) => a - b);
  const isNumeric = numbers.length === distinct.length;
  if (isNumeric && numbers.length > categoriesMax) {
    const { placeOf, ticks } = linearAxis(numbers);
    return { placeOf: (value) => placeOf(Number(value)), ticks };
  }
  const inOrder = isNumeric
    ? numbers
    : distinct.map(String).sort(new Intl.Collator('en', { numeric: true }).compare);
  const places = new Map(
    inOrder.map((value, at) => [String(value), (100 * (at + 0.5)) / inOrder.length]),
  );
  const stride = Math.ceil(inOrder.length / categoriesMax);
  return {
    placeOf: (value) => places.get(String(value)) ?? 0,
    ticks: inOrder.filter((_, at) => at % stride === 0),
  };
}
