/** Benchmark of making and verifying a receipt. */
import { verifiedEnvelope } from '../src/core/tasks/receipts/controller/signature.ts';
import { signedTask, signingNode } from '../src/core/tasks/receipts/testing.ts';

const rounds = 5000;

export async function run(): Promise<void> {
  const before = process.cpuUsage();
  for (let round = 0; round < rounds; round++) {
    if (verifiedEnvelope(await signedTask(), signingNode) === null)
      throw new Error('invalid signature');
  }
  const { user, system } = process.cpuUsage(before);
  const cpuMs = (user + system) / 1000 / rounds;
  console.log(`making and verifying a receipt: ${cpuMs.toFixed(3)} ms of CPU`);
}
