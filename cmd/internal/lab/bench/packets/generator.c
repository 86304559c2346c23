//go:build ignore

// These programs are the load of -wire. Sockets cannot send as many packets as a relay in the driver forwards. So a socket sends only
// blank frames. Each makes several trips to the server, each time as the packet of another client.

#include <linux/bpf.h>

#include <bpf/bpf_helpers.h>

#define FRAME (14 + 20 + 8 + 200)
#define LATEST 20000 // µs

// head is what differs between the frames of clients: all headers. The rest is zero.
struct head {
	__u64 words[9];
};

struct frame {
	struct head head;
	__u64 stamp;   // ns << 8 | trips that are left
	__u64 inverse; // so the checksum stays as it is
};

struct {
	__uint(type, BPF_MAP_TYPE_ARRAY);
	__uint(max_entries, 1); // one for each client
	__type(key, __u32);
	__type(value, struct head);
} heads SEC(".maps");

// Both programs run on one core, so they need no atomic operations.
struct state {
	__u32 out; // interface
	__u32 clients;
	__u32 row;   // consecutive packets of one client
	__u32 trips; // of a frame; 0: a closed loop
	__u64 end;   // ns of the monotonic clock
	__u64 sent, back;
	__u32 late[LATEST]; // packets by µs
} run;

// fill makes a frame the next packet. It returns 0 if the run is over.
static __always_inline int fill(struct frame *f, __u64 now, __u8 trips)
{
	__u32 client = (__u32)run.sent / run.row % run.clients;
	struct head *h = bpf_map_lookup_elem(&heads, &client);
	if (!h || now >= run.end)
		return 0;
	f->head = *h;
	f->stamp = now << 8 | trips;
	f->inverse = ~f->stamp;
	run.sent++;
	return 1;
}

// send starts the first trip of a blank frame.
SEC("xdp")
int send(struct xdp_md *ctx)
{
	struct frame *f = (void *)(long)ctx->data;
	if ((void *)f + FRAME > (void *)(long)ctx->data_end || !fill(f, bpf_ktime_get_ns(), run.trips))
		return XDP_DROP;
	return bpf_redirect(run.out, 0);
}

// receive counts a frame that returns, and starts its next trip. Other packets go to the socket of the load.
SEC("xdp")
int receive(struct xdp_md *ctx)
{
	struct frame *f = (void *)(long)ctx->data;
	if ((void *)f + FRAME > (void *)(long)ctx->data_end || f->stamp != ~f->inverse)
		return XDP_PASS;
	run.back++;
	if (!run.trips)
		return fill(f, bpf_ktime_get_coarse_ns(), 0) ? XDP_TX : XDP_DROP;
	__u64 now = bpf_ktime_get_ns(), late = (((now << 8) - f->stamp) >> 8) / 1000;
	run.late[late < LATEST ? late : LATEST - 1]++;
	__u8 trips = f->stamp - 1;
	return trips && fill(f, now, trips) ? XDP_TX : XDP_DROP;
}

#define SWAP(type, a, b) ({ type first = *(type *)(a); *(type *)(a) = *(type *)(b); *(type *)(b) = first; })

// bounce is a server that only returns each packet to its sender. Its cost is that of the virtual card.
SEC("xdp")
int bounce(struct xdp_md *ctx)
{
	void *f = (void *)(long)ctx->data;
	if (f + FRAME > (void *)(long)ctx->data_end)
		return XDP_PASS;
	SWAP(__u32, f, f + 6); // MAC addresses
	SWAP(__u16, f + 4, f + 10);
	SWAP(__u32, f + 26, f + 30); // IP addresses
	SWAP(__u16, f + 34, f + 36); // ports
	return XDP_TX;
}

char terms[] SEC("license") = "Apache-2.0";
