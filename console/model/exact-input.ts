/** The type that rejects a request with a field that its endpoint does not have. */
import type { InputOf, Route } from '../../src/client/client.ts';

/** TypeScript reports unknown fields only in a literal, and not in a variable or a spread. */
export type ExactInput<R extends Route, Given> = Given &
  NoInfer<{ readonly [Name in Exclude<FieldsOf<Given>, keyof InputOf<R>>]?: never }>;

type FieldsOf<Given> = Given extends unknown ? keyof Given : never;
