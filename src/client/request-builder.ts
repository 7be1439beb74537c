import type { InputOf, Route } from '../api.ts';

/** What may be left out may also be undefined. */
export type Loose<Input> = {
  readonly [Name in keyof Input]: Partial<Pick<Input, Name>> extends Pick<Input, Name>
    ? Input[Name] | undefined
    : Input[Name];
};
/** What a verb is asked with; nothing, where all of it may be left out. */
export type Arguments<Where extends Route> =
  Partial<InputOf<Where>> extends InputOf<Where>
    ? [input?: Loose<InputOf<Where>>]
    : [input: Loose<InputOf<Where>>];

/** A verb with its input as a call of HTTP: names in the path are filled in, the others follow. */
export interface Addressed {
  readonly method: 'GET' | 'POST' | 'DELETE';
  readonly path: string;
  readonly query?: Readonly<Record<string, string>>;
  readonly json?: object;
}

export function addressed(at: Route, input: object = {}): Addressed {
  const [method, pattern = ''] = at.split(' ');
  const others = new Map(Object.entries(input).filter(([, value]) => value !== undefined));
  const path = pattern.replace(/:(\w+)/g, (_, name: string) => {
    const value = textOf(others.get(name));
    others.delete(name);
    return encodeURIComponent(value);
  });
  const where = `/api/v1${path}`;
  if (method === 'POST') return { method, path: where, json: Object.fromEntries(others) };
  const query = Object.fromEntries([...others].map(([name, value]) => [name, textOf(value)]));
  return { method: method === 'DELETE' ? method : 'GET', path: where, query };
}

/** Of what travels in a URL, which is a text, a number or a boolean. */
function textOf(value: unknown): string {
  return typeof value === 'string' ? value : JSON.stringify(value);
}
