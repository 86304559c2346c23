//go:build ignore

// This program relays the packets of conversations that are in the table. It passes every other packet to the kernel, and so to the sockets
// of rootd. table.go has the other side of the table, and documents its fields.
//
// It runs without CAP_PERFMON. The kernel then allows only constant offsets into a packet, and puts a slow barrier behind the first write to
// each word of the stack. So values go directly from the table into the packet. Linux 6.1 also refuses loops, and a second write of
// 32 bits to the stack. Newer kernels accept both, so load a changed program on that one, too.

#include <linux/bpf.h>
#include <linux/icmpv6.h>
#include <linux/if_ether.h>
#include <linux/in.h>
#include <linux/ip.h>
#include <linux/ipv6.h>
#include <linux/udp.h>

#include <bpf/bpf_endian.h>
#include <bpf/bpf_helpers.h>

#define PROBES 8
#define MARK_BITS 14
#define CPUS 256
#define PRIME 0x9e3779b97f4a7c15ULL

// Offsets in a ZeroTier packet, and of the hop count in a packet and in a fragment.
#define DEST 8
#define SOURCE 13
#define HEAD_HOPS 18
#define FRAGMENT_HOPS 15
#define HEADER 28
#define MAX_HOPS 3

#define COPY 2048 // bytes; more than a datagram that an entry allows
#define PART 512  // the most bytes for bpf_csum_diff
#define TTL 64
#define GROWTH ((int)(sizeof(struct ipv6hdr) - sizeof(struct iphdr)))

#define READ(x) (*(volatile typeof(x) *)&(x))

struct entry {
	__u32 seq, mark;
	__u64 sender[2], at[2], dest, source;
	__u32 granted, spent;

	__u32 from[4], to[4];
	__u32 macs[3];
	__u32 ports;
	__u16 here[3];
	__u16 most;
	__u32 out;
	__u32 expires;
};

struct count {
	__u64 packets, bytes, unused[6];
};

struct {
	__u64 until, seed;
	__u32 version, now;
	__u64 unused[5];
	__u32 marks[1 << MARK_BITS];
	struct count counts[CPUS];
} control; // the only variable in .bss

struct {
	__uint(type, BPF_MAP_TYPE_ARRAY);
	__uint(map_flags, BPF_F_MMAPABLE);
	__uint(max_entries, 1); // last_entry + 1
	__type(key, __u32);
	__type(value, struct entry);
} entries SEC(".maps");

// copies has room for a datagram on each core. Unlike a packet, it can be read up to a length that is not constant.
struct {
	__uint(type, BPF_MAP_TYPE_PERCPU_ARRAY);
	__uint(max_entries, 1);
	__uint(key_size, 4);
	__uint(value_size, COPY + 8);
} copies SEC(".maps");

const volatile __u32 last_entry = 0;
const volatile __u32 reorders = 0; // the processor may read memory in another order, as arm64 does

static __always_inline void *start(struct xdp_md *ctx)
{
	return (void *)(long)READ(ctx->data);
}

static __always_inline void *end(struct xdp_md *ctx)
{
	return (void *)(long)READ(ctx->data_end);
}

static __always_inline __u64 mix(__u64 h, __u64 x)
{
	h = (h ^ x) * PRIME;
	return h ^ h >> 32;
}

static __always_inline __u32 fold(__u64 sum)
{
	sum = (sum & 0xffffffff) + (sum >> 32);
	sum = (sum & 0xffff) + (sum >> 16);
	sum = (sum & 0xffff) + (sum >> 16);
	return (sum & 0xffff) + (sum >> 16);
}

// sum_of adds up to 9 words. A loop up to n would not be unrolled.
static __always_inline __u64 sum_of(void *words, int n)
{
	__u64 sum = 0;
#pragma unroll
	for (int i = 0; i < 9; i++) {
		if (i < n)
			sum += READ(((__u32 *)words)[i]);
		barrier_var(sum);
	}
	return sum;
}

// peer returns a ZeroTier address of a packet.
static __always_inline __u64 peer(struct udphdr *udp, int offset)
{
	return *(volatile __u64 *)((void *)(udp + 1) + offset) << 24 >> 24;
}

static __always_inline int is_fragment(struct udphdr *udp)
{
	return ((volatile __u8 *)(udp + 1))[SOURCE] == 0xff;
}

// mark_of returns the mark on which conversations with the receiver of a packet depend.
static __always_inline __u32 *mark_of(struct udphdr *udp)
{
	return &control.marks[peer(udp, DEST) * PRIME >> (64 - MARK_BITS)];
}

// address returns word i of the sender's address and of this machine's, as the table has them. They stand in front of the UDP header.
static __always_inline __u64 address(struct udphdr *udp, int v6, int i)
{
	if (v6)
		return ((volatile __u64 *)udp)[i - 4];
	return i % 2 ? (__u64)((volatile __u32 *)udp)[i / 2 - 2] << 32 | 0xffff0000 : 0;
}

static __always_inline int is_flow(struct entry *e, struct udphdr *udp, int v6)
{
	return e->dest == (peer(udp, DEST) | (__u64)READ(udp->source) << 48) && e->source >> 48 == READ(udp->dest) &&
	       e->sender[0] == address(udp, v6, 0) && e->sender[1] == address(udp, v6, 1) &&
	       e->at[0] == address(udp, v6, 2) && e->at[1] == address(udp, v6, 3);
}

// sequence returns the number that changes when an entry is written. No read of the entry moves across it.
static __always_inline __u64 sequence(struct entry *e)
{
	barrier();
	__u64 seq = reorders ? __sync_fetch_and_add(&e->seq, 0) : READ(e->seq);
	barrier();
	barrier_var(seq);
	return seq;
}

// find returns the entry of a packet's flow, valid or not, and its sequence number.
static __always_inline struct entry *find(struct udphdr *udp, int v6, __u64 *seq)
{
	__u64 h = mix(control.seed, peer(udp, DEST) | (__u64)udp->source << 48);
	__u64 index = mix(mix(mix(h, address(udp, v6, 0)), address(udp, v6, 1)), udp->dest);
#pragma unroll
	for (int i = 0; i < PROBES; i++, index++) {
		index &= last_entry;
		struct entry *e = bpf_map_lookup_elem(&entries, &index);
		if (!e)
			return 0;
		(void)READ(e->expires); // both cache lines load at the same time
		if (!(*seq = sequence(e))) // never used, so the flow is not behind it
			return 0;
		if (is_flow(e, udp, v6))
			return e;
	}
	return 0;
}

// allows reports whether an entry is valid for a packet of its flow.
static __always_inline int allows(struct entry *e, __u16 *mac, struct udphdr *udp)
{
	__u32 bytes = bpf_ntohs(udp->len) - sizeof(*udp);
	__u8 *zt = (void *)(udp + 1);
	if (is_fragment(udp) ? (zt[FRAGMENT_HOPS] & 7) >= MAX_HOPS : (zt[HEAD_HOPS] & 7) >= MAX_HOPS || peer(udp, SOURCE) != e->source << 24 >> 24)
		return 0;
	return e->mark == control.version + *mark_of(udp) && (__s32)(e->expires - control.now) > 0 &&
	       bytes >= HEADER && bytes <= e->most && (__s32)(e->granted - e->spent) >= (__s32)bytes &&
	       mac[0] == e->here[0] && mac[1] == e->here[1] && mac[2] == e->here[2]; // a promiscuous card also gets frames for others
}

// pseudo returns the sum of the pseudo header of a datagram.
static __always_inline __u64 pseudo(struct udphdr *udp, int v6)
{
	int words = v6 ? 8 : 2;
	return sum_of((__u32 *)udp - words, words) + bpf_htons(IPPROTO_UDP) + udp->len;
}

static __always_inline void set_checksum(struct udphdr *udp, __u64 sum)
{
	__u16 check = ~fold(sum);
	udp->check = check ? check : 0xffff;
}

// add_checksum computes the checksum of a datagram over IPv4 that has none, as those of most clients. IPv6 needs one. It returns 0 if it cannot.
// The function is global, so the kernel verifies it only once.
__noinline int add_checksum(struct xdp_md *ctx)
{
	const int offset = ETH_HLEN + sizeof(struct iphdr);
	struct udphdr *udp = start(ctx) + offset;
	__u64 zero = 0;
	void *copy = bpf_map_lookup_elem(&copies, &zero);
	if (!copy || (void *)(udp + 1) > end(ctx))
		return 0;
	__u64 length = ((bpf_ntohs(udp->len) - 1ULL) & (COPY - 1)) + 1; // the same, with bounds for the verifier
	if (bpf_xdp_load_bytes(ctx, offset, copy, length))
		return 0;
	*(__u32 *)(copy + length) = 0; // the sum is of whole words
	length = (length + 3) & ~3;
	__u32 sum = bpf_csum_diff(0, 0, copy, length % PART, fold(pseudo(udp, 0)));
	copy += length % PART;
#pragma unroll
	for (int i = 0; i < COPY / PART - 1; i++)
		if (i < length / PART)
			sum = bpf_csum_diff(0, 0, copy + i * PART, PART, sum);
	set_checksum(udp, sum);
	return 1;
}

// count takes a packet from the grant of its conversation. A card gives all packets of a flow to one core, so no atomic operation is needed.
static __always_inline void count(struct entry *e, struct udphdr *udp)
{
	struct count *n = &control.counts[bpf_get_smp_processor_id() & (CPUS - 1)];
	__u32 bytes = bpf_ntohs(udp->len) - sizeof(*udp);
	e->spent += bytes;
	n->packets++;
	n->bytes += bytes;
}

// readdress changes the hop count and the ports of a datagram. The checksum follows, also for the new addresses (RFC 1624).
static __always_inline void readdress(struct entry *e, struct udphdr *udp, int v6)
{
	// Both bytes are written, because a pointer to one of them would have no constant offset.
	__u8 *zt = (void *)(udp + 1);
	int fragment = is_fragment(udp), words = v6 ? 8 : 2;
	zt[FRAGMENT_HOPS] += fragment;
	zt[HEAD_HOPS] += !fragment;
	if (udp->check) {
		__u16 rest = ~fold(sum_of((__u32 *)udp - words, words + 1) + udp->check);
		set_checksum(udp, rest + sum_of(e->from, 8) + e->ports + (fragment ? 1 << 8 : 1)); // the prefix of an IPv4 address adds nothing
	}
	*(__u32 *)udp = e->ports;
}

static __always_inline void ethernet_header(struct entry *e, struct ethhdr *eth, __u16 protocol)
{
#pragma unroll
	for (int i = 0; i < 3; i++)
		((__u32 *)eth)[i] = e->macs[i];
	eth->h_proto = bpf_htons(protocol);
}

// ipv4_headers writes what stands in front of a datagram. Routers may cut the packet, because rootd would not learn that it is too large. So
// it needs an ID: the packet ID of ZeroTier is random, and its fragments have different numbers.
static __always_inline int ipv4_headers(struct xdp_md *ctx, struct entry *e)
{
	struct ethhdr *eth = start(ctx);
	struct iphdr *ip = (void *)(eth + 1);
	struct udphdr *udp = (void *)(ip + 1);
	__u16 *zt = (void *)(udp + 1);
	if ((void *)zt + HEADER > end(ctx))
		return 0;
	ethernet_header(e, eth, ETH_P_IP);
	__u32 *words = (void *)ip;
	__u64 sum = TTL | IPPROTO_UDP << 8;
	sum += words[0] = 0x45 | (__u32)bpf_htons(bpf_ntohs(udp->len) + sizeof(*ip)) << 16;
	sum += words[1] = (__u16)(zt[3] + zt[7]);
	sum += ip->saddr = e->from[3];
	sum += ip->daddr = e->to[3];
	words[2] = TTL | IPPROTO_UDP << 8 | ~fold(sum) << 16;
	return 1;
}

static __always_inline int ipv6_headers(struct xdp_md *ctx, struct entry *e)
{
	struct ethhdr *eth = start(ctx);
	struct ipv6hdr *ip = (void *)(eth + 1);
	struct udphdr *udp = (void *)(ip + 1);
	if ((void *)(udp + 1) > end(ctx))
		return 0;
	ethernet_header(e, eth, ETH_P_IPV6);
	*(__u32 *)ip = bpf_htonl(6 << 28);
	ip->payload_len = udp->len;
	ip->nexthdr = IPPROTO_UDP;
	ip->hop_limit = TTL;
	__builtin_memcpy(&ip->saddr, e->from, sizeof(e->from));
	__builtin_memcpy(&ip->daddr, e->to, sizeof(e->to));
	return 1;
}

// relay forwards a datagram if the table has its conversation.
static __always_inline int relay(struct xdp_md *ctx, struct udphdr *udp, int v6)
{
	// The checksum covers only the addresses: the packet never left this machine, or the kernel has joined several.
	if (udp->check && udp->check == fold(pseudo(udp, v6)))
		return XDP_PASS;
	__u64 seq;
	struct entry *e = find(udp, v6, &seq);
	if (!e || seq & 1 || !allows(e, (void *)udp - sizeof(struct iphdr) - v6 * GROWTH - ETH_HLEN, udp))
		return XDP_PASS;
	if (bpf_ktime_get_coarse_ns() >= control.until)
		return XDP_PASS;
	count(e, udp);
	if (!v6 && e->to[0] && !udp->check && !add_checksum(ctx))
		return XDP_DROP; // shorter than its header claims
	readdress(e, udp, v6);

	int written;
	if (READ(e->to[0]))
		written = (v6 || !bpf_xdp_adjust_head(ctx, -GROWTH)) && ipv6_headers(ctx, e);
	else
		written = (!v6 || !bpf_xdp_adjust_head(ctx, GROWTH)) && ipv4_headers(ctx, e);
	__u32 out = e->out;
	// Only an entry that is no longer valid is written. If both happened since find, the packet may have parts of two conversations.
	if (!written || sequence(e) != seq)
		return XDP_DROP;
	return out == ctx->ingress_ifindex ? XDP_TX : bpf_redirect(out, 0);
}

static __always_inline int ipv4(struct xdp_md *ctx, struct iphdr *ip)
{
	struct udphdr *udp = (void *)(ip + 1);
	if ((void *)(udp + 1) + HEADER > end(ctx) || *(__u8 *)ip != 0x45 || ip->protocol != IPPROTO_UDP || ip->frag_off & bpf_htons(0x3fff) ||
	    bpf_ntohs(udp->len) + sizeof(*ip) != bpf_ntohs(ip->tot_len))
		return XDP_PASS;
	return relay(ctx, udp, 0);
}

// too_big revokes the conversations to a receiver if a router reports that a packet to it was too large. The packet path then learns the MTU.
static __always_inline void too_big(struct xdp_md *ctx, struct icmp6hdr *icmp)
{
	struct ipv6hdr *sent = (void *)(icmp + 1);
	struct udphdr *udp = (void *)(sent + 1);
	if ((void *)(udp + 1) + HEADER <= end(ctx) && icmp->icmp6_type == ICMPV6_PKT_TOOBIG && sent->nexthdr == IPPROTO_UDP)
		__sync_fetch_and_add(mark_of(udp), 1);
}

static __always_inline int ipv6(struct xdp_md *ctx, struct ipv6hdr *ip)
{
	struct udphdr *udp = (void *)(ip + 1);
	if ((void *)(udp + 1) + HEADER > end(ctx) || ip->version != 6)
		return XDP_PASS;
	if (ip->nexthdr == IPPROTO_ICMPV6) {
		too_big(ctx, (void *)(ip + 1));
		return XDP_PASS;
	}
	// In the table, an address that starts with zeros is one of IPv4.
	if (ip->nexthdr != IPPROTO_UDP || ip->payload_len != udp->len || !udp->check || !address(udp, 1, 0))
		return XDP_PASS;
	return relay(ctx, udp, 1);
}

SEC("xdp")
int express(struct xdp_md *ctx)
{
	struct ethhdr *eth = start(ctx);
	if ((void *)(eth + 1) > end(ctx))
		return XDP_PASS;
	if (eth->h_proto == bpf_htons(ETH_P_IP))
		return ipv4(ctx, (void *)(eth + 1));
	if (eth->h_proto == bpf_htons(ETH_P_IPV6))
		return ipv6(ctx, (void *)(eth + 1));
	return XDP_PASS;
}

char terms[] SEC("license") = "Apache-2.0";
