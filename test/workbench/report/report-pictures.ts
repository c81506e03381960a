import { report } from '../../../src/workbench/report/report.ts';
import type { ReportInput } from '../../../src/workbench/report/view.ts';

export const picture = (input: ReportInput, name: string): string => report(input).pictures.get(name) ?? '';

/** Returns the text that a reader sees, without markup and tooltips. */
export const visible = (markup: string): string =>
  markup
    .replaceAll(/<(style|title)[^>]*>[^]*?<\/\1>/g, '')
    .replaceAll(/<[^>]+>/g, ' ')
    .replaceAll(/\s+/g, ' ');
