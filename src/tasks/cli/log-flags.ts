/** The flags that all `logs` commands share. */
import { type MusterCommand, numberOption } from '../../cli/command.ts';
import { taskLimits } from '../../domain/tasks/limits.ts';

export function withLogFlags(command: MusterCommand, linesDescription: string): MusterCommand {
  const range = { min: 0, max: taskLimits.logLinesShownMax };
  return command
    .option('-f, --follow', 'stream new lines')
    .duration('--since <duration>', 'show only lines newer than this, with their times')
    .option('-t, --timestamps', 'start each line with its time')
    .option('--no-timestamps', 'omit the times, also with --since')
    .number('-n, --lines <n>', linesDescription, range)
    .addOption(numberOption('--tail <n>', 'same as --lines, as in Docker', range).hideHelp());
}
