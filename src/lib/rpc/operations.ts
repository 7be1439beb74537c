/** Declares the typed operations that one Muster process offers to another. */
import type { Readable } from 'node:stream';
import { MusterError } from '../errors.ts';
import type { TSchema, Wire } from '../schema.ts';
import { findViolation } from '../validate.ts';

/** The byte stream that an input or an output may include next to its JSON fields. */
export interface WithBody {
  readonly body: Readable;
}

/** One operation. `Input` and `Output` exist only at compile time. */
export interface Operation<Input = unknown, Output = unknown> {
  /** The schema of the input, without its body. */
  readonly schema: TSchema;
  readonly hasBody: boolean;
  readonly types?: { readonly input: Input; readonly output: Output };
}

/** A protocol: operations by name. */
export type Operations = Readonly<Record<string, Operation>>;

export type InputOf<One extends Operation> = NonNullable<One['types']>['input'];
export type OutputOf<One extends Operation> = NonNullable<One['types']>['output'];

/** The implementation of a protocol. `signal` aborts when the caller cancels or disconnects. */
export type Handlers<Protocol extends Operations> = {
  readonly [Name in keyof Protocol]: (
    input: InputOf<Protocol[Name]>,
    signal: AbortSignal,
  ) => OutputOf<Protocol[Name]> | Promise<OutputOf<Protocol[Name]>>;
};

/** Declares an operation: `operation(Type.Object({ ... })).returns<string>()`. */
export function operation<Schema extends TSchema>(schema: Schema) {
  return { returns: <Output>(): Operation<Wire<Schema>, Output> => ({ schema, hasBody: false }) };
}

/** Like `operation`, for an input that also has a `body` stream. */
export function operationWithBody<Schema extends TSchema>(schema: Schema) {
  return {
    returns: <Output>(): Operation<Wire<Schema> & WithBody, Output> => ({ schema, hasBody: true }),
  };
}

/** A call from another process, before validation. */
export interface IncomingCall {
  readonly name: string;
  readonly input: unknown;
  readonly body: Readable | undefined;
  readonly signal: AbortSignal;
}

export type Dispatch = (call: IncomingCall) => unknown;

/**
 * Returns a function that validates a call and passes it to its handler. That function throws
 * PERMISSION_DENIED for an operation outside the protocol, and INVALID_ARGUMENT for invalid input.
 */
export function dispatchTo<Protocol extends Operations>(
  protocol: Protocol,
  handlers: Handlers<Protocol>,
): Dispatch {
  return ({ name, input, body, signal }) => {
    const declared = Object.hasOwn(protocol, name) ? protocol[name] : undefined;
    if (declared === undefined) {
      throw new MusterError('PERMISSION_DENIED', 'this operation is not available to the caller', {
        details: name.slice(0, 80),
      });
    }
    const violation = findViolation(declared.schema, input);
    if (violation !== null || declared.hasBody !== (body !== undefined)) {
      const field = violation && `${violation.path}/${violation.name ?? ''}`.slice(0, 200);
      throw new MusterError('INVALID_ARGUMENT', `invalid input for the operation ${name}`, {
        details: violation
          ? `${field} violates "${violation.keyword}"`
          : 'missing or unexpected body',
      });
    }
    // The input was validated against the schema with the same name, so it has the type that this
    // handler expects.
    const handler = handlers[name] as (input: unknown, signal: AbortSignal) => unknown;
    return handler(body === undefined ? input : Object.assign({}, input, { body }), signal);
  };
}
