/** The envelopes that wrap JSON responses and errors. */

import { AccessItem } from '../../../domain/changes/allow.ts';
import { errorMeanings, reasonCodes } from '../../../lib/errors.ts';
import { Count, nullable, Time, Type, type Wire } from '../../../lib/schema.ts';
import { namedObject } from './endpoint.ts';

export const Pagination = namedObject('Pagination', {
  page: Type.Integer({ minimum: 1 }),
  page_size: Type.Integer({ minimum: 1 }),
  /** The totals are absent after a cursor. */
  total_items: Type.Optional(Count),
  total_pages: Type.Optional(Count),
  has_next: Type.Boolean(),
  has_previous: Type.Boolean(),
});
export type PaginationView = Wire<typeof Pagination>;

/** The envelope of every successful JSON response. */
export interface SuccessEnvelope<Data> {
  readonly status: 'success';
  readonly timestamp: string;
  readonly data: Data;
  readonly request_id: string;
  readonly pagination?: PaginationView;
}

export const ErrorResponse = namedObject('Error', {
  status: Type.Literal('error'),
  timestamp: Time,
  error_code: Type.Enum(Object.keys(errorMeanings)),
  reason_code: Type.Optional(
    Type.Enum([...reasonCodes], { description: 'identifies some errors more precisely' }),
  ),
  field: Type.Optional(
    Type.String({ description: 'with `invalid_field`: its path, such as `resources/cpus`' }),
  ),
  approvals: Type.Optional(
    Type.Array(AccessItem, {
      description: 'with `needs_approval`: the access that `allow` must name',
    }),
  ),
  choices: Type.Optional(
    Type.Array(
      Type.Object({
        description: Type.String(),
        at: Type.Optional(
          Type.String({ description: 'the time of what it selects; ISO 8601, UTC' }),
        ),
        fields: Type.Unsafe<object>({ type: 'object' }),
      }),
      {
        description: 'with `needs_choice`: repeat the request with the `fields` of one of these',
      },
    ),
  ),
  range: Type.Optional(
    Type.Object(
      { value: Type.Number(), limit: Type.Number() },
      {
        description:
          'with `invalid_field`: a number that is out of range, and the limit that it violates',
      },
    ),
  ),
  message: Type.String({ description: 'description of the error' }),
  details: nullable(
    Type.String({ description: 'additional context, such as the values involved' }),
  ),
  suggestion: nullable(Type.String({ description: 'suggested next step' })),
  request_id: Type.String(),
});
export type ErrorEnvelope = Wire<typeof ErrorResponse>;
