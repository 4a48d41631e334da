// Sends the same random requests to two servers with equal data, and compares what they answer.
//
//	twin -seed N -requests N -least N [-3.7] URL URL
//
// Meanwhile, 200 watches of single keys must each get the events of their key, a client that never reads must not disturb
// anybody, and the pages of a list at one revision must be equal although keys change.
//
// It ends with exit code 1 at the first difference. Least is the oldest revision that the data has. At the end it prints
// the HashKV and the revision of the second server as JSON.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"log"
	"math/rand/v2"
	"net/url"
	"os"
	"strings"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/prototext"
	"google.golang.org/protobuf/proto"
)

// A server, and the watch of all its keys.
type server struct {
	keys   pb.KVClient
	leases pb.LeaseClient
	state  pb.MaintenanceClient
	// The events of all keys.
	events chan *pb.WatchResponse
	pages  pager
}

// Lists all keys at one revision, a few with each request.
type pager struct {
	revision int64
	next     []byte
	keys     []string
}

// Reads the next page. At the end, returns all keys and starts again.
func (p *pager) read(ctx context.Context, keys pb.KVClient) string {
	if p.next == nil {
		*p = pager{next: []byte{0}}
	}
	response, err := keys.Range(ctx, &pb.RangeRequest{Key: p.next, RangeEnd: []byte{0}, Revision: p.revision, Limit: 9})
	if err != nil {
		p.next = nil
		return status.Convert(err).Message()
	}
	if p.revision == 0 {
		p.revision = response.Header.Revision
	}
	for _, pair := range response.Kvs {
		p.keys = append(p.keys, fmt.Sprintf("%s %d", pair.Key, pair.ModRevision))
		p.next = append(pair.Key, 0)
	}
	if response.More {
		return ""
	}
	p.next = nil
	return fmt.Sprint(p.revision, p.keys)
}

// Watches a key with a stream of its own, or with none that is ever read.
func watch(address string, key []byte, isRead bool) (*[]string, error) {
	at, err := url.Parse(address)
	if err != nil {
		return nil, err
	}
	connection, err := grpc.NewClient(at.Host, grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		return nil, err
	}
	stream, err := pb.NewWatchClient(connection).Watch(context.Background())
	if err != nil {
		return nil, err
	}
	request := &pb.WatchCreateRequest{Key: key, PrevKv: true}
	if !isRead {
		request.RangeEnd = []byte{0}
	}
	if err := stream.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: request}}); err != nil || !isRead {
		return nil, err
	}
	if _, err := stream.Recv(); err != nil {
		return nil, err
	}
	events := &[]string{}
	go func() {
		for {
			response, err := stream.Recv()
			if err != nil {
				return
			}
			for _, event := range response.Events {
				*events = append(*events, text(event))
			}
		}
	}()
	return events, nil
}

func text(event proto.Message) string {
	bytes, _ := proto.MarshalOptions{Deterministic: true}.Marshal(event)
	return fmt.Sprintf("%v (%x)", event, bytes)
}

func connect(address string) (*server, error) {
	at, err := url.Parse(address)
	if err != nil {
		return nil, err
	}
	connection, err := grpc.NewClient(at.Host, grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(1<<30)))
	if err != nil {
		return nil, err
	}
	watch, err := pb.NewWatchClient(connection).Watch(context.Background())
	if err != nil {
		return nil, err
	}
	all := &pb.WatchCreateRequest{Key: []byte{0}, RangeEnd: []byte{0}, PrevKv: true}
	if err := watch.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: all}}); err != nil {
		return nil, err
	}
	if _, err := watch.Recv(); err != nil {
		return nil, err
	}
	events := make(chan *pb.WatchResponse, 100_000)
	go func() {
		for {
			response, err := watch.Recv()
			if err != nil || response.Canceled {
				log.Printf("the watch of %s ended: %v %v", address, response, err)
				close(events)
				return
			}
			events <- response
		}
	}()
	return &server{
		keys:   pb.NewKVClient(connection),
		leases: pb.NewLeaseClient(connection),
		state:  pb.NewMaintenanceClient(connection),
		events: events,
	}, nil
}

// What a server answers, as text. Its ids and the time that a lease has left are its own.
func answer(response proto.Message, err error) string {
	if err != nil {
		return status.Convert(err).Code().String() + ": " + status.Convert(err).Message()
	}
	if headed, ok := response.(interface{ GetHeader() *pb.ResponseHeader }); ok && headed.GetHeader() != nil {
		header := headed.GetHeader()
		header.ClusterId, header.MemberId, header.RaftTerm = 0, 0, 0
	}
	if lease, ok := response.(*pb.LeaseTimeToLiveResponse); ok && lease.TTL > 0 {
		lease.TTL = lease.GrantedTTL
	}
	text, _ := prototext.MarshalOptions{}.Marshal(response)
	bytes, _ := proto.MarshalOptions{Deterministic: true}.Marshal(response)
	return fmt.Sprintf("%s (%x)", text, bytes)
}

// Draws requests.
type drawer struct {
	*rand.Rand
	revision int64
	least    int64
	keysOnly bool
	stream   bool
}

func (d *drawer) key() []byte {
	return fmt.Appendf(nil, "k%02d", d.IntN(60))
}

// The end of a range that starts at key.
func (d *drawer) end(key []byte) []byte {
	switch d.IntN(8) {
	case 0:
		return []byte{0}
	case 1, 2, 3:
		return d.key()
	case 4:
		return append(key[:2:2], key[2]+1)
	default:
		return nil
	}
}

func (d *drawer) lease() int64 {
	return int64(d.IntN(6))
}

// Mostly the newest revision, sometimes an older one, one that is compacted or one in the future.
func (d *drawer) at() int64 {
	if d.IntN(3) > 0 {
		return 0
	}
	return d.least - 3 + d.Int64N(d.revision-d.least+8)
}

func (d *drawer) put() *pb.PutRequest {
	request := &pb.PutRequest{Key: d.key(), PrevKv: d.IntN(3) == 0}
	switch d.IntN(50) {
	case 0, 1:
		request.IgnoreValue = true
	case 2, 3:
		request.IgnoreLease = true
		request.Value = d.value()
	case 4:
		request.IgnoreValue, request.Value = true, []byte("surplus")
	case 5:
		request.Key = nil
	default:
		request.Value = d.value()
		if d.IntN(6) == 0 {
			request.Lease = d.lease()
		}
	}
	return request
}

func (d *drawer) value() []byte {
	value := make([]byte, d.IntN(40))
	for at := range value {
		value[at] = byte('a' + d.IntN(26))
	}
	return value
}

func (d *drawer) deletion() *pb.DeleteRangeRequest {
	key := d.key()
	return &pb.DeleteRangeRequest{Key: key, RangeEnd: d.end(key), PrevKv: d.IntN(3) == 0}
}

func (d *drawer) read() *pb.RangeRequest {
	key := d.key()
	request := &pb.RangeRequest{Key: key, RangeEnd: d.end(key), Revision: d.at()}
	request.KeysOnly, request.CountOnly = d.keysOnly && d.IntN(8) == 0, d.IntN(8) == 0
	if d.IntN(3) == 0 {
		request.Limit = int64(d.IntN(5))
	}
	if d.IntN(4) == 0 {
		request.SortOrder = pb.RangeRequest_DESCEND
	}
	if d.IntN(6) == 0 {
		request.MinModRevision = d.at()
	}
	return request
}

func (d *drawer) compare() *pb.Compare {
	key := d.key()
	compare := &pb.Compare{Key: key, Result: pb.Compare_CompareResult(d.IntN(4))}
	if d.IntN(4) == 0 {
		compare.RangeEnd = d.end(key)
	}
	switch d.IntN(5) {
	case 0:
		compare.Target, compare.TargetUnion = pb.Compare_VERSION, &pb.Compare_Version{Version: int64(d.IntN(4))}
	case 1:
		compare.Target, compare.TargetUnion = pb.Compare_CREATE, &pb.Compare_CreateRevision{CreateRevision: d.at()}
	case 2:
		compare.Target, compare.TargetUnion = pb.Compare_MOD, &pb.Compare_ModRevision{ModRevision: d.at()}
	case 3:
		compare.Target, compare.TargetUnion = pb.Compare_VALUE, &pb.Compare_Value{Value: d.value()}
	default:
		compare.Target, compare.TargetUnion = pb.Compare_LEASE, &pb.Compare_Lease{Lease: d.lease()}
	}
	return compare
}

func (d *drawer) txn(depth int) *pb.TxnRequest {
	request := &pb.TxnRequest{}
	for range d.IntN(3) {
		request.Compare = append(request.Compare, d.compare())
	}
	branch := func() (ops []*pb.RequestOp) {
		for range d.IntN(4) {
			op := &pb.RequestOp{}
			switch draw := d.IntN(12); {
			case draw < 5:
				op.Request = &pb.RequestOp_RequestPut{RequestPut: d.put()}
			case draw < 7:
				deletion := d.deletion()
				// A server overlooks that such a deletion can meet a put of the same transaction. It exits if that put
				// should keep the value of the key.
				if len(deletion.RangeEnd) == 1 {
					deletion.RangeEnd = nil
				}
				op.Request = &pb.RequestOp_RequestDeleteRange{RequestDeleteRange: deletion}
			case draw < 10 || depth == 0:
				op.Request = &pb.RequestOp_RequestRange{RequestRange: d.read()}
			default:
				op.Request = &pb.RequestOp_RequestTxn{RequestTxn: d.txn(depth - 1)}
			}
			ops = append(ops, op)
		}
		return ops
	}
	request.Success, request.Failure = branch(), branch()
	return request
}

// Draws a request, and returns how to send it.
func (d *drawer) next() (proto.Message, func(context.Context, *server) (proto.Message, error)) {
	switch draw := d.IntN(100); {
	case draw < 30:
		request := d.put()
		return request, func(to context.Context, s *server) (proto.Message, error) { return s.keys.Put(to, request) }
	case draw < 38:
		request := d.deletion()
		return request, func(to context.Context, s *server) (proto.Message, error) { return s.keys.DeleteRange(to, request) }
	case draw < 60:
		request := d.read()
		if d.stream && d.IntN(2) == 0 {
			return request, func(to context.Context, s *server) (proto.Message, error) { return s.inParts(to, request) }
		}
		return request, func(to context.Context, s *server) (proto.Message, error) { return s.keys.Range(to, request) }
	case draw < 85:
		request := d.txn(3)
		return request, func(to context.Context, s *server) (proto.Message, error) { return s.keys.Txn(to, request) }
	case draw < 87:
		request := &pb.CompactionRequest{Revision: d.at(), Physical: true}
		return request, func(to context.Context, s *server) (proto.Message, error) { return s.keys.Compact(to, request) }
	case draw < 92:
		// No lease may expire during a run, because only the real server would revoke it.
		request := &pb.LeaseGrantRequest{ID: d.lease() + 1, TTL: []int64{0, 100_000, 9_000_000_001}[d.IntN(3)]}
		if request.TTL == 0 {
			request.TTL = 500_000
		}
		return request, func(to context.Context, s *server) (proto.Message, error) { return s.leases.LeaseGrant(to, request) }
	case draw < 95:
		request := &pb.LeaseRevokeRequest{ID: d.lease()}
		return request, func(to context.Context, s *server) (proto.Message, error) { return s.leases.LeaseRevoke(to, request) }
	case draw < 98:
		request := &pb.LeaseTimeToLiveRequest{ID: d.lease()}
		return request, func(to context.Context, s *server) (proto.Message, error) {
			return s.leases.LeaseTimeToLive(to, request)
		}
	default:
		request := &pb.HashKVRequest{}
		return request, func(to context.Context, s *server) (proto.Message, error) { return s.state.HashKV(to, request) }
	}
}

// Reads keys with RangeStream, and puts the parts together.
func (s *server) inParts(ctx context.Context, request *pb.RangeRequest) (proto.Message, error) {
	stream, err := s.keys.RangeStream(ctx, request)
	if err != nil {
		return nil, err
	}
	all := &pb.RangeResponse{}
	for {
		part, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			return all, nil
		}
		if err != nil {
			return nil, err
		}
		proto.Merge(all, part.RangeResponse)
	}
}

// The events up to a revision, as text.
func (s *server) until(last int64) (events []string) {
	for response := range s.events {
		for _, event := range response.Events {
			events = append(events, text(event))
			if event.Kv.ModRevision >= last {
				return events
			}
		}
	}
	return events
}

func main() {
	seed := flag.Uint64("seed", 1, "of the random numbers")
	requests := flag.Int("requests", 1000, "how many requests to send")
	least := flag.Int64("least", 1, "the oldest revision of the data")
	// Since 3.7, a server leaves out the lease of a key if only keys are asked for, and has RangeStream.
	is37 := flag.Bool("3.7", false, "the second server is of 3.7")
	flag.Parse()
	const timeLimitPerRequest = 100 * time.Millisecond
	timeLimit := 5*time.Minute + time.Duration(*requests)*timeLimitPerRequest
	context, cancel := context.WithTimeout(context.Background(), timeLimit)
	defer cancel()
	var servers []*server
	for _, address := range flag.Args() {
		server, err := connect(address)
		if err != nil {
			log.Fatalf("%s: %v", address, err)
		}
		servers = append(servers, server)
	}
	drawn := &drawer{Rand: rand.New(rand.NewPCG(*seed, 0)), least: *least, keysOnly: !*is37, stream: *is37}
	revision := func(s *server) int64 {
		response, err := s.keys.Range(context, &pb.RangeRequest{Key: []byte("k")})
		if err != nil {
			log.Fatal(err)
		}
		return response.Header.Revision
	}
	const watches = 200
	var single []*[]string
	for number := range watches {
		events, err := watch(flag.Arg(0), fmt.Appendf(nil, "k%02d", number%60), true)
		if err != nil {
			log.Fatal(err)
		}
		single = append(single, events)
	}
	if _, err := watch(flag.Arg(0), []byte{0}, false); err != nil {
		log.Fatal(err)
	}
	refused := 0
	for number := range *requests {
		drawn.revision = revision(servers[1])
		if one, other := servers[0].pages.read(context, servers[0].keys), servers[1].pages.read(context, servers[1].keys); one != other {
			log.Fatalf("request %d, the pages of a list\n%s\n%s", number, one, other)
		}
		request, send := drawn.next()
		var answers []string
		for _, server := range servers {
			response, err := send(context, server)
			if err != nil {
				refused++
			}
			answers = append(answers, answer(response, err))
		}
		if answers[0] != answers[1] {
			log.Fatalf("request %d, %T %v\n--- %s\n%s\n--- %s\n%s", number, request, request, flag.Arg(0), answers[0],
				flag.Arg(1), answers[1])
		}
	}
	// The last write ends the watches.
	last := int64(0)
	for _, server := range servers {
		response, err := server.keys.Put(context, &pb.PutRequest{Key: []byte("last")})
		if err != nil {
			log.Fatal(err)
		}
		last = response.Header.Revision
	}
	var events [][]string
	for _, server := range servers {
		events = append(events, server.until(last))
	}
	if len(events[0]) != len(events[1]) {
		log.Fatalf("%d events and %d", len(events[0]), len(events[1]))
	}
	for at, event := range events[0] {
		if event != events[1][at] {
			log.Fatalf("event %d\n%s\n%s", at, event, events[1][at])
		}
	}
	// Give the other watches a moment for their last events.
	time.Sleep(2 * time.Second)
	for number, own := range single {
		wanted := 0
		mark := fmt.Sprintf("key:\"k%02d\"", number%60)
		for _, event := range events[0] {
			if strings.Contains(event, mark) {
				wanted++
			}
		}
		if len(*own) != wanted {
			log.Fatalf("watch %d of %s got %d events, expected %d", number, mark, len(*own), wanted)
		}
	}
	hash, err := servers[1].state.HashKV(context, &pb.HashKVRequest{})
	if err != nil {
		log.Fatal(err)
	}
	_ = json.NewEncoder(os.Stdout).Encode(map[string]any{
		"hash": hash.Hash, "hashRevision": hash.HashRevision, "compactRevision": hash.CompactRevision,
		"events": len(events[1]), "refused": refused / 2,
	})
}
