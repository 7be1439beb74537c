/** Converts the port fields of the service form into the ports of a spec. */
import type { TaskSpec } from '../../src/domain/tasks/spec.ts';

/**
 * Builds the ports of a task spec. A port that appears in both arguments is private.
 * @param port The name or number of the public port, or empty.
 * @param expose Names or numbers of private ports, separated by spaces or commas.
 */
export function portsOf(port: string, expose: string): NonNullable<TaskSpec['ports']> {
  const entryOf = (text: string, more: { private?: true }) =>
    /^\d+$/.test(text)
      ? ([`port_${text}`, { number: Number(text), ...more }] as const)
      : ([text, more] as const);
  const exposed = expose.split(/[\s,]+/).filter((text) => text !== '');
  return Object.fromEntries([
    ...(port === '' ? [] : [entryOf(port, {})]),
    ...exposed.map((text) => entryOf(text, { private: true })),
  ]);
}
