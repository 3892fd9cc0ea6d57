// Each pair of sites below the hub: reachability, active workloads and the replication link.

import { useLive } from "../api/board";
import type { Schema } from "../api/client";
import { ENGINES, rank, type Subject } from "../subjects";

const MARKS: Record<Schema["Health"], string> = { critical: "✕", unknown: "?", warning: "!", busy: "…", ok: "✓" };

const worst = (pair: Schema["Pair"]) => Math.min(rank(pair.link), ...pair.sites.map((site) => rank(site.verdict)));

export function SiteMap({ pairs, subjects }: { pairs: Schema["Pair"][]; subjects: Subject[] }) {
  const { board, lostAt } = useLive();
  const hub = lostAt || board?.gaps.some((gap) => gap.cause === "unreachable") ? "critical" : "ok";
  return (
    <div className="map">
      {pairs
        .toSorted((a, b) => worst(a) - worst(b))
        .map((pair) => {
          const active = (site: Schema["Site"]) =>
            subjects.filter((one) => one.pair === pair.id && one.activeCluster === site.name).length;
          const told = pair.sites.map((site) => `${site.name}: ${site.verdict.state}, ${active(site)} active`);
          return (
            <figure key={pair.id}>
              <figcaption>
                <strong>{pair.name}</strong> <span className="subtle">{ENGINES[pair.engine]}</span>
              </figcaption>
              <svg viewBox="0 0 340 150" role="img" aria-label={`${told.join(". ")}. Link: ${pair.link.state}.`}>
                <path className={`line thick ${pair.link.health}`} d="M128 94H212" />
                <text x="170" y="144">{`${MARKS[pair.link.health]} ${pair.link.state}`}</text>
                {pair.sites.slice(0, 2).map((site, side) => (
                  <g key={site.name} className={site.verdict.health}>
                    <path className={`line ${site.verdict.health}`} d={side ? "M200 16H276V62" : "M140 16H64V62"} />
                    <g transform={`translate(${side ? 212 : 2} 62)`}>
                      <rect width="126" height="64" rx="8" />
                      <text x="63" y="20" className="name">
                        {site.name.length > 15 ? `${site.name.slice(0, 7)}…${site.name.slice(-7)}` : site.name}
                      </text>
                      <text x="63" y="38">{`${MARKS[site.verdict.health]} ${site.verdict.state}`}</text>
                      <text x="63" y="55">
                        {active(site) ? `${active(site)} active` : "standby"}
                      </text>
                    </g>
                  </g>
                ))}
                <g className={hub}>
                  <rect x="140" y="2" width="60" height="28" rx="14" />
                  <text x="170" y="21" className="name">
                    hub
                  </text>
                </g>
              </svg>
            </figure>
          );
        })}
    </div>
  );
}
