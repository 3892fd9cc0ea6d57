// Each pair of sites below the hub: reachability, active workloads and the replication link.

import { useLive } from "../api/board";
import type { Schema } from "../api/client";
import { ENGINES, rank, type Subject } from "../subjects";

const MARKS: Record<Schema["Health"], string> = { critical: "✕", unknown: "?", warning: "!", busy: "…", ok: "✓" };

const worst = (pair: Schema["Pair"]) => Math.min(rank(pair.link), ...pair.sites.map((site) => rank(site.verdict)));

const names = (pair: Schema["Pair"]) =>
  pair.sites
    .map((site) => site.name)
    .toSorted()
    .join();

/** The pairs of the same two clusters, the worst first. Two zones may give different clusters the same names. */
function bySites(pairs: Schema["Pair"][]) {
  const all: [Schema["Pair"], ...Schema["Pair"][]][] = [];
  const isZone = (pair: Schema["Pair"]) => pair.engine === "siteRecovery";
  for (const pair of pairs.toSorted((a, b) => worst(a) - worst(b))) {
    const same = all.find((others) => names(others[0]) === names(pair) && !(isZone(pair) && others.some(isZone)));
    if (same) same.push(pair);
    else all.push([pair]);
  }
  return all;
}

export function SiteMap({ pairs, subjects }: { pairs: Schema["Pair"][]; subjects: Subject[] }) {
  const { board, lostAt } = useLive();
  const hub = lostAt || board?.gaps.some((gap) => gap.cause === "unreachable") ? "critical" : "ok";
  return (
    <div className="map">
      {bySites(pairs).map((same) => {
        const all = same.flatMap((pair) => pair.sites);
        const sites = same[0].sites.map((first) =>
          all.reduce((a, b) => (b.name === a.name && rank(b.verdict) < rank(a.verdict) ? b : a), first),
        );
        const { link } = same.reduce((a, b) => (rank(b.link) < rank(a.link) ? b : a));
        const active = (site: Schema["Site"]) =>
          subjects.filter((one) => same.some(({ id }) => id === one.pair) && one.activeCluster === site.name).length;
        const told = sites.map((site) => `${site.name}: ${site.verdict.state}, ${active(site)} active`);
        return (
          <figure key={same[0].id}>
            <svg viewBox="0 0 340 130" role="img" aria-label={`${told.join(". ")}. Link: ${link.state}.`}>
              <path className={`line thick ${link.health}`} d="M128 94H212" />
              {sites.slice(0, 2).map((site, side) => (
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
            <figcaption>
              {same.map((pair) => (
                <div key={pair.id}>
                  <strong>{pair.name}</strong> <span className="subtle">{ENGINES[pair.engine]}</span>{" "}
                  {`${MARKS[pair.link.health]} ${pair.link.state}`}
                </div>
              ))}
            </figcaption>
          </figure>
        );
      })}
    </div>
  );
}
