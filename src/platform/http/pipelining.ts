import type { RequestListener } from 'node:http';
import { limits } from '../../lib/limits.ts';

/**
 * A client of HTTP/1.1 may send requests without waiting for answers. Node would have all of them worked on
 * at once, however many, and never tell those that wait for their turn that the connection has ended. Here
 * each is begun when its answer can be sent; past `limits.pipelinedRequestsMax` the connection ends.
 */
export function oneAtATime(answer: RequestListener): RequestListener {
  const waiting = new WeakMap<object, number>();
  return (request, response) => {
    if (response.socket !== null) return answer(request, response);
    const { socket } = request;
    const count = (waiting.get(socket) ?? 0) + 1;
    waiting.set(socket, count);
    if (count > limits.pipelinedRequestsMax) return void socket.destroy();
    response.once('socket', () => {
      waiting.set(socket, (waiting.get(socket) ?? 1) - 1);
      answer(request, response);
    });
  };
}
