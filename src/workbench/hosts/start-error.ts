/** Reports that no run can start. */

/** No run can start, though the command line is well-formed. The message is one line for the user. */
export class StartError extends Error {}

/** Throws a StartError on Windows, which has neither `#!` nor the signals that pause and kill a process group. */
export function refuseWindows(): void {
  if (process.platform === 'win32')
    throw new StartError(
      'cannot run programs on Windows itself: use WSL (wsl --install), and run this command there',
    );
}
