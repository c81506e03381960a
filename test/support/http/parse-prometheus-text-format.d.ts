/** The types of the package, as far as the tests use them. Values are strings, as in Prometheus's text format. */
declare module 'parse-prometheus-text-format' {
  export interface Sample {
    readonly value?: string;
    readonly labels?: Readonly<Record<string, string>>;
    /** For a histogram, the count of each bucket by its upper bound. */
    readonly buckets?: Readonly<Record<string, string>>;
    readonly count?: string;
  }

  export interface Family {
    readonly name: string;
    readonly type: 'COUNTER' | 'GAUGE' | 'HISTOGRAM' | 'SUMMARY' | 'UNTYPED';
    readonly metrics: readonly Sample[];
  }

  const parse: (text: string) => Family[];
  export default parse;
}
