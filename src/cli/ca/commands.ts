/** Command definitions for the cluster's certificate authority. */

import { caOverlapMsMax, caOverlapMsMin } from '../../domain/cluster/ca-rotation.ts';
import { durationOption, group, leaf, type MusterCommand, type Run } from '../command.ts';

const fileFlag = '--file <file>';
const fileDescription = 'use this PEM file instead of the cluster’s CA; - reads stdin';

/** Defines `ca`. */
export function define(program: MusterCommand, run: Run): void {
  const actions = () => import('./actions.ts');
  const ca = group(program, 'ca', 'manage the cluster’s certificate authority (CA)');

  leaf(ca, 'show', 'show the CA’s subject, fingerprint, trust stores and rotation status', [
    ['muster ca show', 'check the fingerprint'],
    ['muster ca show --pem > ca.pem', 'export the public certificate'],
  ])
    .option('--pem', 'print only the certificate')
    .option(fileFlag, fileDescription)
    .action(run(async () => (await actions()).showAuthority));

  leaf(ca, 'regen', 'rotate the CA without downtime', [
    ['muster ca regen', 'the old CA stays trusted for 30 days'],
    ['muster ca regen --overlap 7d', 'a shorter overlap'],
    ['muster ca regen --compromised', 'distrust the old CA immediately'],
  ])
    .addOption(
      durationOption('--overlap <duration>', 'how long the old CA stays trusted (default: 30d)', {
        minMs: caOverlapMsMin,
        maxMs: caOverlapMsMax,
      }).conflicts('compromised'),
    )
    .option(
      '--compromised',
      'the CA key was compromised: revoke all credentials; offline nodes must join again',
    )
    .option('-y, --yes', 'skip the confirmation prompt')
    .action(run(async () => (await actions()).replaceAuthority));

  leaf(ca, 'retire', 'stop trusting the old CA before the overlap ends', [
    ['muster ca retire', 'once `muster ca show` lists no next steps'],
  ])
    .option('-y, --yes', 'skip the confirmation prompt')
    .action(run(async () => (await actions()).retireAuthorities));

  leaf(ca, 'trust', 'add the CA to this machine’s system and browser trust stores', [
    ['sudo muster ca trust', 'the system trust store'],
    ['muster ca trust', 'your Firefox and Chromium profiles'],
    ['muster ca trust --remove', 'remove the CA again'],
  ])
    .option('--remove', 'remove the CA from the trust stores')
    .option(fileFlag, fileDescription)
    .option('-y, --yes', 'skip the confirmation prompt')
    .action(run(async () => (await actions()).trustAuthority));
}
