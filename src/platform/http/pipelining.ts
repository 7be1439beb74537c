/** Serialises pipelined HTTP/1.1 requests on each connection. */
import type { RequestListener } from 'node:http';
import { platformLimits } from '../limits.ts';

/**
 * Wraps a listener so that a pipelined request starts only when its response can be sent. By
 * default, Node.js handles any number of them concurrently and never notifies the queued ones when
 * the connection closes. The connection is closed if more than `platformLimits.pipelinedRequestsMax`
 * requests are queued.
 */
export function oneAtATime(listener: RequestListener): RequestListener {
  const waiting = new WeakMap<object, number>();
  return (request, response) => {
    if (response.socket !== null) return listener(request, response);
    const { socket } = request;
    const count = (waiting.get(socket) ?? 0) + 1;
    waiting.set(socket, count);
    if (count > platformLimits.pipelinedRequestsMax) return void socket.destroy();
    response.once('socket', () => {
      waiting.set(socket, (waiting.get(socket) ?? 1) - 1);
      listener(request, response);
    });
  };
}
