/** Command definitions for `receipt`. */
import { group, leaf, type MusterCommand, type Run } from '../command.ts';

/** Defines `receipt`. */
export function define(program: MusterCommand, run: Run): void {
  const actions = () => import('./actions.ts');

  const receipt = group(
    program,
    'receipt',
    'show and verify the signed provenance of task outputs',
  );

  leaf(receipt, 'show <task-or-file>', 'show which command, inputs and node produced a result', [
    ['muster receipt show 4f1c09ab', 'the receipt of a task'],
    ['muster receipt show model.pt', 'find the task that produced this file'],
  ]).action(run(async () => (await actions()).showReceipt));

  leaf(receipt, 'export <task-or-file>', 'save a receipt and the public key of its node', [
    [
      'muster receipt export 4f1c09ab --into receipt',
      'for muster receipt verify, cosign and OpenSSL',
    ],
  ])
    .option('--into <directory>', 'where to write the files (default: receipt-TASK)')
    .action(run(async () => (await actions()).exportReceipt));

  leaf(
    receipt,
    'verify <receipt> [files...]',
    'verify an exported receipt and output files, offline',
    [
      ['muster receipt verify receipt', 'check every output, relative to the current directory'],
      [
        'muster receipt verify receipt model.pt --key nas.pub',
        'one file, with a key that you trust',
      ],
    ],
  )
    .option('--key <file>', 'public key in PEM format (default: node.pub next to the receipt)')
    .action(run(async () => (await import('./verify.ts')).verifyReceipt));
}
