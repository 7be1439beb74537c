/** Validates values that a route's own schema cannot describe, such as a translated request. */
import type { Static, TSchema } from '../../../lib/schema.ts';
import { compileValidator } from '../../../platform/http/validation.ts';

/** Throws INVALID_ARGUMENT with the same message as the validation of a route. */
export function assertBody<Schema extends TSchema>(
  schema: Schema,
  value: unknown,
): asserts value is Static<Schema> {
  const result = compileValidator({ schema })(value);
  if (result !== true) throw result.error;
}
