package protocol

import (
	"time"

	"github.com/strata-coord/strata/tiers"
)

// LossList is the wire form of tiers.View.Losses, the ephemeral znodes that recently expired.
type LossList struct {
	_msgpack struct{} `msgpack:",as_array"`
	Known    bool
	Losses   []Loss
}

// Loss is the wire form of tiers.Loss, which describes an ephemeral znode that expired.
type Loss struct {
	_msgpack struct{} `msgpack:",as_array"`
	Name     string
	Time     int64 // milliseconds since the Unix epoch
	Data     []byte
	Siblings int64
}

func encodeLosses(losses []tiers.Loss) LossList {
	list := LossList{Known: losses != nil}
	for _, l := range losses {
		list.Losses = append(list.Losses, Loss{
			Name: l.Name, Time: l.Time.UnixMilli(), Data: l.Data, Siblings: int64(l.Siblings),
		})
	}
	return list
}

func (list *LossList) decode() []tiers.Loss {
	if !list.Known {
		return nil
	}
	losses := make([]tiers.Loss, len(list.Losses))
	for i, l := range list.Losses {
		losses[i] = tiers.Loss{
			Name: l.Name, Time: time.UnixMilli(l.Time), Data: l.Data, Siblings: int(l.Siblings),
		}
	}
	return losses
}

// lossesSize estimates the encoded size of a list of expired ephemeral znodes, in bytes.
func lossesSize(losses []tiers.Loss) (n int) {
	for i := range losses {
		n += 24 + len(losses[i].Name) + len(losses[i].Data)
	}
	return n
}
