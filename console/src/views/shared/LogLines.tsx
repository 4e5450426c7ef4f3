import type { useLoad } from "../../api";
import { Empty, Loaded, Text, useFilter } from "../../components";
import { time } from "../../format";

interface Line {
  offset: number;
  timestamp_ms: number;
  line: string;
}

/** The output of several VMs, as far as it matches the page's filter. */
export function LogLines<T extends Line>({
  live,
  source,
}: {
  live: ReturnType<typeof useLoad<T[]>>;
  source: (line: T) => string;
}) {
  const lines = useFilter(live.data, (it) => `${source(it)} ${it.line}`);
  return (
    <Loaded live={live}>
      {(all) =>
        lines.length ? (
          <div class="app-log mono" role="log" aria-label="Output" aria-live="off" tabIndex={0}>
            <div>
              {lines.map((it) => (
                <p key={`${source(it)} ${it.offset}`}>
                  <span class="muted">
                    {time(it.timestamp_ms)} <Text value={source(it)} />
                  </span>{" "}
                  <Text value={it.line} multiline />
                </p>
              ))}
            </div>
          </div>
        ) : (
          <Empty title={all.length ? "No lines match the filter" : "No output"} />
        )
      }
    </Loaded>
  );
}
