package trafficcmd

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/strata-coord/strata/cmd/strata/internal/cli"
	"github.com/strata-coord/strata/internal/api"
	"github.com/strata-coord/strata/internal/resolver"
	"github.com/strata-coord/strata/internal/traffic/advice"
	"github.com/strata-coord/strata/internal/traffic/book"
	"github.com/strata-coord/strata/internal/traffic/capture"
	"github.com/strata-coord/strata/internal/traffic/trafficjson"
	"github.com/strata-coord/strata/traffic"
)

// trafficCommand holds the flags of "strata traffic".
type trafficCommand struct {
	file, device string
	ports        []uint
	length       time.Duration
	each         bool
	rows         int
	output       string
	filter       api.TrafficFilter
	admin        cli.AdminClient
}

func NewTraffic() *cobra.Command {
	c := &trafficCommand{}
	cmd := &cobra.Command{
		Use:   "traffic",
		Short: "Stream client requests, or analyze a ZooKeeper packet capture",
		Long: `Print the client requests of one member or agent as they complete. Select it with --admin or
--members. "strata top" shows the totals of all members, and which member receives which requests.

With --pcap or --interface, analyze the packets of any ZooKeeper or Strata server instead. The
report groups requests by operation, path, client, session, identity and tag, with errors, bytes and
latency, and lists inefficient access patterns. With --each, print individual requests instead.

--pcap reads a tcpdump or Wireshark file. --interface captures packets until SIGINT or --for, and
requires Linux and either root or CAP_NET_RAW. TLS connections cannot be decoded.

In a capture, latency is the time between the request and response packets. If the capture was taken
on the server, it excludes network delay.`,
		Example: `  strata traffic --path /services --slower 10ms
  tcpdump -i any -s 0 -w zk.pcap tcp port 2181     # on a server, for a minute
  strata traffic --pcap zk.pcap
  strata traffic --pcap zk.pcap --each --path /services --slower 10ms
  strata traffic --interface eth0 --for 30s -o json`,
		Args: cli.Args(0, 0),
		RunE: c.run,
	}
	f := cmd.Flags()
	f.SortFlags = false
	c.admin.Register(f)
	f.StringVar(&c.file, "pcap", "", "analyze this packet capture `FILE`, or - for stdin")
	f.StringVar(&c.device, "interface", "",
		"capture packets on the network interface `NAME`, such as eth0 or lo")
	cli.DurationVar(f, &c.length, "for", 0, "stop after `DURATION` (default: run until SIGINT)")
	f.UintSliceVar(&c.ports, "port", []uint{capture.DefaultPort},
		"ZooKeeper client ports, as `PORT,...`; needed to recognize connections that were opened before the capture started")
	f.BoolVar(&c.each, "each", false, "print each captured request instead of a report")
	f.IntVar(&c.rows, "rows", 10, "show `N` rows per table")
	registerFilter(&c.filter, f)
	cli.OutputFlag(f, &c.output)
	return cmd
}

func (c *trafficCommand) run(cmd *cobra.Command, _ []string) error {
	if err := c.check(); err != nil {
		return err
	}

	ctx, stop := signal.NotifyContext(cmd.Context(), syscall.SIGTERM, syscall.SIGINT)
	defer stop()
	out := cmd.OutOrStdout()
	if c.length > 0 {
		var end context.CancelFunc
		ctx, end = resolver.WithTimeout(ctx, c.length)
		defer end()
	}
	if c.file == "" && c.device == "" {
		return c.live(ctx, out, cmd.ErrOrStderr())
	}

	all, adviser := book.New(), advice.New()
	var broken error // the first error from writing to out
	cfg := capture.Config{
		Request: func(r *traffic.Request) {
			switch {
			case !c.filter.Wants(r) || broken != nil:
			case c.each:
				x := api.RecordOfRequest(r)
				if broken = printRequest(out, &x, c.output); broken != nil {
					stop()
				}
			default:
				all.Add(r)
				adviser.Add(r)
			}
		},
		Event: func(e *traffic.Event) {
			if c.filter.WantsEvent(e) {
				all.AddEvent(e)
			}
		},
		Left: func(l *traffic.Left) {
			if c.filter.WantsLeft(l) {
				adviser.Left(l)
			}
		},
		Listens: func() {
			fmt.Fprintf(cmd.ErrOrStderr(), "listening at %s for ports %v: press Ctrl-C to stop\n",
				c.device, c.ports)
		},
	}
	for _, p := range c.ports {
		cfg.Ports = append(cfg.Ports, uint16(p))
	}

	stats, err := c.read(ctx, cmd.InOrStdin(), cfg)
	if err != nil || broken != nil {
		return errors.Join(err, broken)
	}
	warnAboutCapture(cmd.ErrOrStderr(), &stats, cfg.Ports)
	if c.each {
		return nil
	}

	report, found := all.Report(c.rows), adviser.Findings(c.rows)
	if c.output == "json" {
		return cli.PrintJSON(out, trafficjson.Report{Report: report, Advice: found})
	}
	return cli.PrintText(out, trafficText(report, "")+adviceText(found, time.Time{}, nil))
}

func (c *trafficCommand) check() error {
	if err := cli.CheckOutput(c.output); err != nil {
		return err
	}
	if c.file != "" && c.device != "" {
		return errors.New("--pcap and --interface are mutually exclusive")
	}
	if c.rows < 1 {
		return fmt.Errorf("--rows %d: want 1 or more", c.rows)
	}
	for _, p := range c.ports {
		if p == 0 || p > 65535 {
			return fmt.Errorf("--port %d: want 1 to 65535", p)
		}
	}
	c.filter.Identity = normalizeIdentity(c.filter.Identity)
	c.filter.Path = cli.TrimSlash(c.filter.Path)
	return c.filter.Check()
}

// live streams the requests that a member or agent serves, until ctx is canceled.
func (c *trafficCommand) live(ctx context.Context, out, stderr io.Writer) error {
	query := url.Values{"path": {c.filter.Path}, "client": {c.filter.Client}, "op": {c.filter.Op},
		"tag": {c.filter.Tag}, "identity": {c.filter.Identity}}
	if c.filter.Slower > 0 {
		query.Set("slower", c.filter.Slower.String())
	}
	body, err := c.admin.Do(ctx, http.MethodGet, "/v1/traffic/requests", query, nil, nil)
	if err != nil {
		return err
	}
	defer body.Close()
	fmt.Fprintf(stderr, "streaming only the requests of %s: \"strata top\" at a member covers all members\n",
		cli.Quote(serverName(ctx, &c.admin)))
	for in := json.NewDecoder(body); ; {
		var x api.RequestRecord
		switch err := in.Decode(&x); {
		case ctx.Err() != nil:
			return nil
		case err != nil:
			return fmt.Errorf("the member closed the request stream: %w", err)
		}
		if err := printRequest(out, &x, c.output); err != nil {
			return err
		}
	}
}

func (c *trafficCommand) read(
	ctx context.Context, stdin io.Reader, cfg capture.Config,
) (capture.Stats, error) {
	if c.device != "" {
		return capture.Listen(ctx, c.device, cfg)
	}
	if c.file == "-" {
		return capture.Read(ctx, stdin, cfg)
	}
	f, err := os.Open(c.file)
	if err != nil {
		return capture.Stats{}, fmt.Errorf("--pcap: %w", err)
	}
	defer f.Close()
	stats, err := capture.Read(ctx, f, cfg)
	if err != nil {
		return stats, fmt.Errorf("%s: %w", c.file, err)
	}
	return stats, nil
}

// warnAboutCapture warns if the capture was empty, encrypted or incomplete.
func warnAboutCapture(w io.Writer, s *capture.Stats, ports []uint16) {
	switch {
	case s.Packets == 0:
		cli.PrintError(w, errors.New("the capture contains no packets"))
	case s.Connections == 0 && s.Encrypted == 0:
		cli.PrintError(w,
			fmt.Errorf("found no ZooKeeper connections in %d packets: if the servers use ports other than %v, set --port", s.Packets, ports))
	}
	if s.Encrypted > 0 {
		cli.PrintError(w, fmt.Errorf("%d connections use TLS and cannot be decoded", s.Encrypted))
	}
	if s.Gaps > 0 {
		cli.PrintError(w,
			fmt.Errorf("the capture has %d gaps: some requests are not counted, or appear to have no response", s.Gaps))
	}
}
