/** Tests the aggregation of gateway metrics and access logs. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Clock } from '../../../lib/ports/clock.ts';
import type { GatewayReport } from '../model/access-log.ts';
import { Gateways } from './reports.ts';

function counts(good: number) {
  return {
    answers: [0, good, 0, 0, 0, 0],
    durations: Array(7).fill(good),
    bytes: good,
    seconds: good,
  };
}

function reportOf(good: number, name = 'web'): GatewayReport {
  const { at, service } = { at: 1000 * good, service: name };
  const rest = { method: 'GET', path: '/', address: '1.2.3.4', status: 200, bytes: 1, ms: 1.4 };
  return {
    connections: 1,
    services: { [name]: counts(good) },
    lines: [{ number: 1, at, service, ...rest }],
  };
}

function gatewaysWith(reports: Record<string, GatewayReport | null>, clock: Pick<Clock, 'after'>) {
  return new Gateways({
    links: {
      get nodeIds() {
        return Object.keys(reports);
      },
      // The cast is safe because only access_log_request is sent.
      request: (async (nodeId: string) =>
        reports[nodeId] ?? (await new Promise(() => {}))) as never,
    },
    clock: clock as Clock,
    nameOf: (nodeId) => `name-${nodeId}`,
    isService: (name) => name === 'web',
  });
}

const never = { after: () => () => {} };

test('request counts are summed across gateways and do not drop when one restarts', async () => {
  const reports: Record<string, GatewayReport> = { a: reportOf(5), b: reportOf(2) };
  const gateways = gatewaysWith(reports, never);
  const good = async () => (await gateways.metrics()).services.get('web')?.answers[1];
  assert.equal(await good(), 7);
  reports['a'] = reportOf(6);
  assert.equal(await good(), 8);
  reports['a'] = reportOf(1);
  assert.equal(await good(), 9);
  delete reports['b'];
  assert.equal(await good(), 9);
  reports['b'] = reportOf(3);
  assert.equal(await good(), 10);
});

test("unknown services in a node's report add no metric label", async () => {
  const gateways = gatewaysWith({ a: reportOf(5, 'invented') }, never);
  const { services, connections } = await gateways.metrics();
  assert.deepEqual([[...services], [...connections]], [[], [['name-a', 1]]]);
});

test('the access log is sorted by time and skips unresponsive nodes', async () => {
  const soon = {
    after: (_ms: number, run: () => void) => {
      const timer = setImmediate(run);
      return () => clearImmediate(timer);
    },
  };
  const gateways = gatewaysWith({ a: reportOf(5), b: null, c: reportOf(2) }, soon);
  const lines = await gateways.accessLog(10);
  assert.deepEqual(
    lines.map(({ node, duration_ms: ms }) => [node, ms]),
    [
      ['name-c', 1],
      ['name-a', 1],
    ],
  );
  assert.equal((await gateways.accessLog(1)).length, 1);
});
