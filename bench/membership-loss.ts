/** Benchmark of gossip failure detection under packet loss. */
import {
  type AgentKind,
  agentKinds,
  isInNamespace,
  killAgents,
  runInNamespace,
  startAgents,
} from './support/gossip-agents.ts';

const nodes = 20;
const lossPercent = 20;
const minutes = 10;
/** One node is paused periodically, for less than the failure detection timeout. */
const stallMs = 4000;
const betweenStallsMs = 16_000;

const loss = `table inet lossy {
  chain incoming {
    type filter hook input priority 0;
    numgen random mod 100 < ${lossPercent} drop
  }
}
`;

/**
 * False failure detections in ten minutes, compared with Debian's serf running concurrently. Uses
 * 20 nodes with 20 % packet loss; one node is paused for 4 of every 20 seconds. Requires root to
 * create network namespaces.
 */
export async function run(): Promise<void> {
  await Promise.all(agentKinds.map((kind) => runInNamespace(import.meta.filename, [kind], loss)));
}

async function watch(kind: AgentKind): Promise<void> {
  const falseFailures = { byOthers: 0, byStalled: 0, stalledOne: 0 };
  let known = 0;
  const converged = Promise.withResolvers<void>();
  const agents = await startAgents(kind, nodes, (by, event, names) => {
    if (event === 'member-join') {
      known += names.filter((name) => name !== by).length;
      if (known >= nodes * (nodes - 1)) converged.resolve();
    } else if (names.includes('n0')) falseFailures.stalledOne += 1;
    else if (by === 'n0') falseFailures.byStalled += names.length;
    else falseFailures.byOthers += names.length;
  });
  for (const { client } of agents.slice(1)) client.join(agents[0]?.host ?? '');
  await converged.promise;
  const stalled = agents[0]?.process;
  const endOffset = performance.now() + minutes * 60_000;
  while (performance.now() < endOffset) {
    await pause(betweenStallsMs);
    stalled?.kill('SIGSTOP');
    await pause(stallMs);
    stalled?.kill('SIGCONT');
  }
  await killAgents(agents);
  console.log(
    `${kind.padEnd(6)} ${nodes} nodes, ${lossPercent} % loss, ${minutes} minutes, failures reported: ` +
      `${falseFailures.byOthers} of healthy nodes, ${falseFailures.byStalled} by the paused node, ` +
      `${falseFailures.stalledOne} of the paused node`,
  );
}

function pause(ms: number): Promise<void> {
  return new Promise((resolve) => setTimeout(resolve, ms));
}

if (import.meta.main && isInNamespace()) {
  const kind = agentKinds.find((name) => name === process.argv[2]);
  if (kind !== undefined) await watch(kind);
}
