/** The calls between the daemon and the process that runs one remote command. */
import { operation, operationWithBody, type WithBody } from '../../../lib/rpc/operations.ts';
import { nullable, Type } from '../../../lib/schema.ts';

const Nothing = Type.Object({});

/** What the process offers. */
export const commandProtocol = {
  /** Returns the exit code. */
  run: operation(
    Type.Object({ argv: Type.Array(Type.String()), columns: nullable(Type.Integer()) }),
  ).returns<number>(),
  /** The caller has pressed Ctrl-C or disconnected. */
  interrupt: operation(Nothing).returns<void>(),
  /** The daemon is stopping. */
  stop: operation(Nothing).returns<void>(),
};

/** What the daemon offers. */
export const daemonProtocol = {
  /** Opens an API connection as the caller. The bodies are the two directions of the connection. */
  connect: operationWithBody(Nothing).returns<WithBody>(),
  print: operation(
    Type.Object({ stream: Type.Enum(['stdout', 'stderr']), text: Type.String() }),
  ).returns<void>(),
};
